package main

import (
	"errors"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// regionGateSeeds take about three CPU seconds.
const regionGateSeeds = 40

// Any change of the code gives the seeds other histories. A failure here is a bug all the same, though perhaps an old one.
func TestLinkedRegionsAlone(t *testing.T) {
	t.Parallel()

	built := runner{binary: filepath.Join(t.TempDir(), "seed.test"), out: t.TempDir(), flags: " --engine=regions"}
	err := replay.Build(t.Context(), "./internal/regions", built.binary, "-tags=faults")
	if errors.Is(err, replay.ErrNotExact) && !strings.HasPrefix(runtime.Version(), "go1.27") {
		t.Skip(err)
	}
	require.NoError(t, err)

	search := func(t *testing.T, r runner, seeds int) *findings {
		found, err := r.search(t.Context(), options{run: plan.Run{Engine: "regions"}, from: 1, seeds: seeds, jobs: 1}, finished.failed)
		require.NoError(t, err)

		return found
	}

	t.Run("keep their guarantees", func(t *testing.T) {
		found := search(t, built, regionGateSeeds)

		require.Empty(t, found.failures)
		require.Positive(t, found.counts["a transfer of states is complete"])
		require.Positive(t, found.counts["a region is restored"])
		require.Positive(t, found.counts["a new or restored region has waited for earlier writes"])
	})

	t.Run("replay exactly", func(t *testing.T) {
		twice := built
		twice.twice = true

		require.Empty(t, search(t, twice, 6).failures)
	})
}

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

// Any change of the code gives the seeds other histories. A failure here is a bug all the same, though perhaps an old one.
func TestErasuresAndLogins(t *testing.T) {
	t.Parallel()

	built := runner{binary: filepath.Join(t.TempDir(), "seed.test"), out: t.TempDir(), flags: " --engine=erasure"}
	err := replay.Build(t.Context(), "./internal/erasure", built.binary, "-tags=faults")
	if errors.Is(err, replay.ErrNotExact) && !strings.HasPrefix(runtime.Version(), "go1.27") {
		t.Skip(err)
	}
	require.NoError(t, err)

	twice := built
	twice.twice = true

	search := func(t *testing.T, r runner, overrides string, seeds int) *findings {
		run := plan.Run{Engine: "erasure", Overrides: overrides}
		found, err := r.search(t.Context(), options{run: run, from: 1, seeds: seeds, jobs: 1}, finished.failed)
		require.NoError(t, err)
		require.Empty(t, found.failures)

		return found
	}

	t.Run("the protocol", func(t *testing.T) {
		found := search(t, built, "whole-silos=0", 40)

		require.Positive(t, found.counts["erase: succeeded"])
		require.Positive(t, found.counts["log-in: failed"])
		search(t, twice, "whole-silos=0", 5)
	})

	t.Run("whole silos", func(t *testing.T) {
		found := search(t, built, "whole-silos=1", 6)

		require.Positive(t, found.counts["a secret is found before its erasure"])
		require.Positive(t, found.counts["an erasure is finished"])
		search(t, twice, "whole-silos=1 restored=1 linked-regions=2", 1)
	})
}

package main

import (
	"errors"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// engineGateSeeds take about three CPU seconds.
const engineGateSeeds = 80

// engineSteering has the draws with which the lack of each check in faults.Moves shows within a few seeds.
var engineSteering = map[faults.Fault]string{
	faults.Marks:      "faults=0 drain=1 join=1 silos=4 events=4 gap-ms=200 view-lag-ms=1000 ledger-lag-ms=2000 writes=0",
	faults.Handover:   "faults=0 drain=1 silos=4 events=3 gap-ms=200 probe-ms=20 commits=0",
	faults.AskKeepers: "faults=0 drain=1 join=1 silos=4 events=6 gap-ms=200 view-lag-ms=1000 probe-ms=20 commits=0",
	faults.Frozen:     "faults=0 drain=1 silos=6 events=6 gap-ms=200 view-lag-ms=1000 ledger-lag-ms=0 commits=0",
}

// Any change of the code gives the seeds other histories. A failure here is a bug all the same, though perhaps an old one.
func TestTheEngineOfVariables(t *testing.T) {
	t.Parallel()

	built := runner{binary: filepath.Join(t.TempDir(), "seed.test"), out: t.TempDir(), flags: " --engine"}
	err := replay.Build(t.Context(), "./internal/engine", built.binary, "-tags=faults")
	if errors.Is(err, replay.ErrNotExact) && !strings.HasPrefix(runtime.Version(), "go1.27") {
		t.Skip(err)
	}
	require.NoError(t, err)

	search := func(t *testing.T, r runner, run plan.Run, seeds int) *findings {
		run.Engine = variableEngine
		found, err := r.search(t.Context(), options{run: run, from: 1, seeds: seeds, jobs: 1}, finished.failed)
		require.NoError(t, err)

		return found
	}

	t.Run("keeps its invariants", func(t *testing.T) {
		found := search(t, built, plan.Run{}, engineGateSeeds)

		require.Empty(t, found.failures)
		require.Positive(t, found.counts["a handover is recorded"])
	})

	t.Run("replays exactly", func(t *testing.T) {
		twice := built
		twice.twice = true

		require.Empty(t, search(t, twice, plan.Run{}, 10).failures)
	})

	for _, check := range faults.Moves {
		t.Run("fails without "+string(check), func(t *testing.T) {
			require.Contains(t, engineSteering, check)
			found := search(t, built, plan.Run{Without: string(check), Overrides: engineSteering[check]}, switchSeeds)

			require.NotEmpty(t, found.failures)
			require.Contains(t, moveCheckers, found.failures[0].Checker)
			t.Logf("after %d seeds and %v of CPU time", found.seeds, found.cpu)
		})
	}
}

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

// ledgersGateSeeds take about three CPU seconds.
const ledgersGateSeeds = 50

// Any change of the code gives the seeds other histories. A failure here is a bug all the same, though perhaps an old one.
func TestTheEngineOfTransactions(t *testing.T) {
	t.Parallel()

	built := runner{binary: filepath.Join(t.TempDir(), "seed.test"), out: t.TempDir(), flags: " --engine=ledgers"}
	err := replay.Build(t.Context(), "./internal/ledgers", built.binary, "-tags=faults")
	if errors.Is(err, replay.ErrNotExact) && !strings.HasPrefix(runtime.Version(), "go1.27") {
		t.Skip(err)
	}
	require.NoError(t, err)

	search := func(t *testing.T, r runner, run plan.Run, seeds int) *findings {
		run.Engine = "ledgers"
		found, err := r.search(t.Context(), options{run: run, from: 1, seeds: seeds, jobs: 1}, finished.failed)
		require.NoError(t, err)

		return found
	}

	t.Run("keeps its guarantees", func(t *testing.T) {
		found := search(t, built, plan.Run{}, ledgersGateSeeds)

		require.Empty(t, found.failures)
		require.Positive(t, found.counts["a transaction commits in two phases"])
		require.Positive(t, found.counts["a replica restores a snapshot with unfinished commits"])
	})

	t.Run("replays exactly", func(t *testing.T) {
		twice := built
		twice.twice = true

		require.Empty(t, search(t, twice, plan.Run{}, 10).failures)
	})

	for check, checker := range map[faults.Fault]string{faults.Outcome: "atomicity", faults.Order: "variables"} {
		t.Run("fails without "+string(check), func(t *testing.T) {
			found := search(t, built, plan.Run{Without: string(check), Overrides: "sales=1 short-deadlines=1 ledger-lag-ms=1000"}, switchSeeds)

			require.NotEmpty(t, found.failures)
			require.Equal(t, checker, found.failures[0].Checker)
		})
	}
}

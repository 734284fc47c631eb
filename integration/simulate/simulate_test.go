package main

import (
	"errors"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// Any change of the code gives a seed another history, so this test does not ask that all seeds pass.
func TestSeedsReplay(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("it builds the simulator")
	}
	r := &runner{binary: filepath.Join(t.TempDir(), "seed.test"), twice: true}
	err := replay.Build(t.Context(), "./internal/world", r.binary, "-tags=faults")
	if errors.Is(err, replay.ErrNotExact) && !strings.HasPrefix(runtime.Version(), "go1.27") {
		t.Skip(err)
	}
	require.NoError(t, err)

	traces := map[string]bool{}
	for i, draws := range []string{
		"", "backup=1 files=1", "devices=1 preempt=20", "regions=1", "theme=elections silos=3 ledgers=0 point-ms=300",
	} {
		f, err := r.run(t.Context(), plan.Run{Seed: uint64(i + 1), Overrides: "theme=none stretch=1 seconds=8 age-s=0 " + draws})
		require.NoError(t, err)
		require.NotEqual(t, "replay", f.Checker, "%s: %s", r.command(f), f.Detail)
		if !f.failed() {
			traces[f.Trace] = true
			require.Positive(t, f.Points["ledgers/entry-applied"])
		}
	}
	require.GreaterOrEqual(t, len(traces), 3, "most seeds pass, each with its own trace")

	t.Run("the lack of a lease is noticed", func(t *testing.T) {
		r.out = t.TempDir()
		r.twice = false
		var results report.Report
		require.NoError(t, r.testCheckers(t.Context(), options{run: plan.Run{Without: "lease"}, from: 1, jobs: 1}, &results))
		require.True(t, results.Bars[0].OK, "%+v", results.Bars)
	})
}

func TestShrinkingKeepsWhatTheFailureNeeds(t *testing.T) {
	t.Parallel()

	run := func(run plan.Run) (finished, error) {
		drawn, err := plan.Draw(run.Seed, run.Overrides)
		f := finished{Run: run}
		switch {
		case !drawn.On("sets"):
			f.Checker = "another"
		case drawn.On("cut") && drawn.Value("silos") > 3 && (int(run.Schedule)+len(run.Overrides))%3 == 0:
			f.Checker = "levels"
		}

		return f, err
	}

	failure := finished{Run: plan.Run{Seed: 1, Overrides: "workloads=1 faults=0 cut=1 crash=1 silos=5"}, Result: plan.Result{Checker: "levels"}}
	simplest, err := shrink(failure, run)
	require.NoError(t, err)
	drawn, err := plan.Draw(simplest.Seed, simplest.Overrides)
	require.NoError(t, err)
	require.Equal(t, "sets=1 cut=1 silos=5", drawn.String())
}

func TestAProcessWithoutAResultHasFailed(t *testing.T) {
	t.Parallel()
	for output, checker := range map[string]string{
		"plan\nresult: {\"trace\":\"1\"}\n":        "",
		"plan\nresult: {\"checker\":\"levels\"}\n": "levels",
		"plan\nresult: {\"tra":                     "panics",
		"plan\npanic: nil map\n":                   "panics",
		"PASS\n":                                   "panics",
		replay.OutOfMemory:                         "termination",
	} {
		require.Equal(t, checker, resultOf([]byte(output)).Checker, output)
	}
}

func TestWrongOverridesAreRefused(t *testing.T) {
	t.Parallel()
	for overrides, want := range map[string]string{
		"silo=3":  "there is no draw",
		"silos":   "with a number",
		"silos=0": "at least 1",
		"keys=-1": "with a number",
		"theme=1": "there is no theme",
	} {
		_, err := plan.Draw(1, overrides)
		require.ErrorContains(t, err, want)
	}
}

func TestAThemeNarrowsTheDrawsThatAreNotOverridden(t *testing.T) {
	t.Parallel()

	for seed := range uint64(50) {
		drawn, err := plan.Draw(seed, "sales=0 theme=elections")
		require.NoError(t, err)

		require.True(t, drawn.On("transactions") && drawn.On("write-once"))
		require.False(t, drawn.On("sets") || drawn.On("regions"))
		require.True(t, drawn.On("snapshot-kb"))
		require.False(t, drawn.On("sales") || drawn.On("backup"))
	}
}

func TestAScaleDownHappensInAnOldClusterUnderEveryOtherFault(t *testing.T) {
	t.Parallel()

	seen := map[string]bool{"remove": true} // It is itself a scale-down, by one silo.
	for seed := range uint64(200) {
		drawn, err := plan.Draw(seed, "theme=scale-down")
		require.NoError(t, err)

		require.True(t, drawn.On("scale-down") && drawn.On("write-once"), "%v", drawn)
		require.GreaterOrEqual(t, drawn.Value("silos"), plan.SilosAfterScaleDown+2)
		require.Greater(t, drawn.Value("age-s"), 60)

		for _, fault := range drawn.Chosen(plan.Faults) {
			seen[fault] = true
		}
	}

	require.ElementsMatch(t, slices.Compact(slices.Clone(plan.Faults)), slices.Collect(maps.Keys(seen)))
}

func TestThemesAddNoDraws(t *testing.T) {
	t.Parallel()

	plain, err := plan.Draw(1, "theme=none")
	require.NoError(t, err)

	for seed := range uint64(200) {
		drawn, err := plan.Draw(seed, "")
		require.NoError(t, err)
		require.Len(t, drawn, len(plain), "a theme has misspelled a name: %v", drawn)
	}
}

func TestOnlyAPositiveSeedIsReplayed(t *testing.T) {
	t.Parallel()

	var o options
	for _, text := range []string{"0", "-1", "x", ""} {
		require.ErrorContains(t, o.setSeed(text), "1 or more", text)
	}

	require.NoError(t, o.setSeed("58"))
	require.EqualValues(t, 58, o.run.Seed)
}

func TestEachSafetyCheckIsSteered(t *testing.T) {
	t.Parallel()
	require.ElementsMatch(t, faults.All, slices.Collect(maps.Keys(steering)))

	for _, s := range steering {
		_, err := plan.Draw(1, s.draws)
		require.NoError(t, err)
	}
}

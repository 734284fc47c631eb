package main

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

func TestEachPointHasALiteralNameOfItsOwn(t *testing.T) {
	t.Parallel()

	points, err := listPoints()
	require.NoError(t, err)
	require.Contains(t, points, "ledgers/entry-applied")
	require.Contains(t, points, "slots/drained")

	for _, wrong := range []string{"faults.Pause(name)", `faults.Probe("a/b" + id)`, "faults.Probe(\"a/b\")\nfaults.Pause(\"a/b\")"} {
		_, err := pointsIn(fstest.MapFS{"engine.go": {Data: []byte(wrong)}}, ".")
		require.ErrorContains(t, err, "needs a literal name", wrong)
	}
}

func TestASearchRevisitsAndReportsRarePoints(t *testing.T) {
	t.Parallel()

	const rareSeed = 3
	coverage := newPointCoverage()
	runs := &agenda{options: options{run: plan.Run{Overrides: "silos=4"}, from: 1, revisit: true}, coverage: coverage}

	var revisits []plan.Run
	var newest uint64
	for range 20 {
		f := finished{Run: runs.next()}
		f.Points = map[string]int{"test/common": 5}
		if f.Point != "" {
			revisits = append(revisits, f.Run)
		} else {
			newest++
			require.Equal(t, plan.Run{Seed: newest, Overrides: "silos=4"}, f.Run)
		}
		if f.Seed == rareSeed && f.Schedule == 0 {
			f.Points["test/rare"] = 2
		}
		coverage.add(f)
	}

	require.Len(t, revisits, 3, "every fourth run, once ten runs show that the point is rare")
	require.Equal(t,
		`make simulate ARGS="--seed 3 --schedule 1 --point test/rare --set 'point-ms=300 silos=4'"`,
		new(runner).command(finished{Run: revisits[0]}))

	var results report.Report
	coverage.report([]string{"test/common", "test/rare", "test/unreached"}, &results)
	require.Equal(t, []report.Row{{"test/unreached", 0, 0, 0}, {"test/rare", 1, 2, 3}}, results.Sections[0].Rows)
}

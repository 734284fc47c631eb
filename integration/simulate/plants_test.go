package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// If this fails after a change of the product, adapt the patch, so that it makes the same mistake in the new code.
func TestThePlantsStillApply(t *testing.T) {
	t.Parallel()

	_, plants, err := overlayOfPlants(t.Context(), t.TempDir())
	require.NoError(t, err)
	require.Greater(t, len(plants), leastPlants)

	for _, p := range plants {
		require.NotEmpty(t, p.files, p.name)
		require.Subset(t, append(plan.EngineNames(), wholeClusters), p.searches, p.name)
	}
}

func TestAPlantIsChargedForRunsThatDoNotReachIt(t *testing.T) {
	t.Parallel()

	score := &plantScore{plant: plant{name: "some"}, limit: 2 * time.Second}
	elsewhere := finished{cpu: time.Second, Result: plan.Result{Points: map[string]int{"plant/other": 1}}}
	failed := finished{cpu: time.Second, Result: plan.Result{Checker: "levels", Points: map[string]int{"plant/some": 1}}}

	for _, clean := range []finished{elsewhere, failed} {
		require.False(t, score.isOver())
		require.NoError(t, new(runner).tryPlants(t.Context(), clean, []*plantScore{score}, wholeClusters, 1))
	}

	require.True(t, score.isOver())
	require.Empty(t, score.checker)
}

func TestRevertedFixesHaveBarsOfTheirOwn(t *testing.T) {
	t.Parallel()

	scores := []*plantScore{{plant: plant{name: "fix-missed"}}, {plant: plant{name: "missed"}}}
	for range leastPlants {
		scores = append(scores, &plantScore{plant: plant{name: "noticed"}, checker: "levels"})
	}

	results := &report.Report{}
	reportScores(scores, true, results)

	var met []bool
	for _, bar := range results.Bars {
		met = append(met, bar.OK)
	}
	require.Equal(t, []bool{false, true, true}, met)
}

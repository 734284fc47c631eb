package stats

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRanks(t *testing.T) {
	t.Parallel()

	times := []time.Duration{30, 10, 20, 40}
	require.EqualValues(t, 25, Median(times))
	require.EqualValues(t, 30, Quantile(times, 0.5))
	require.EqualValues(t, 20, NearestRank(times, 0.5))

	for _, rank := range []func([]time.Duration, float64) time.Duration{Quantile[time.Duration], NearestRank[time.Duration]} {
		require.EqualValues(t, 10, rank(times, 0))
		require.EqualValues(t, 40, rank(times, 1))
		require.Zero(t, rank(nil, 0.5))
	}

	require.Equal(t, []time.Duration{30, 10, 20, 40}, times, "the order of the rounds is kept")
}

func TestRatios(t *testing.T) {
	t.Parallel()
	require.Equal(t, 0.5, Ratio([]float64{1, 10, 3}, []float64{2, 40, 6}))
	require.InDelta(t, 4, GeometricMean([]float64{2, 8}, 0), 1e-9)
	require.InDelta(t, 8, GeometricMean([]float64{2, 8}, 1), 1e-9)
	require.True(t, math.IsNaN(GeometricMean([]float64{2}, 0)))
}

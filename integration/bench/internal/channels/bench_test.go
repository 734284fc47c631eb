package channels

import (
	"io"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

func TestMain(m *testing.M) {
	Benchmark.Roles.Play()
	os.Exit(m.Run())
}

func TestMeasures(t *testing.T) {
	t.Parallel()

	r := &report.Run{Progress: io.Discard}
	require.NoError(t, measure(t.Context(), r, plan{processes: 2, rounds: 1, phase: 100 * time.Millisecond}))
	require.Len(t, r.Bars, 3)

	for _, b := range r.Bars {
		require.Positive(t, b.Value, b.Bar)
	}
}

func TestPercentile(t *testing.T) {
	t.Parallel()
	times := []float64{3, 1, 2, 4}
	require.Equal(t, 3.0, stats.Quantile(times, 0.5))
	require.Equal(t, 4.0, stats.Quantile(times, 0.99))
	require.Equal(t, 7.0, stats.Quantile([]float64{7}, 0.99))
}

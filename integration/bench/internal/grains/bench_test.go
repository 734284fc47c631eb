package grains

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func TestHelp(t *testing.T) {
	t.Parallel()
	var stdout, stderr bytes.Buffer
	require.Equal(t, report.ExitMeasured, Benchmark.Run(t.Context(), []string{"--help"}, &stdout, &stderr))
	require.Contains(t, stderr.String(), "usage: go run ./integration/bench grains")
}

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()

	fresh := func() *report.Run { return &report.Run{Dir: t.TempDir(), Progress: io.Discard} }
	r := fresh()
	require.NoError(t, run{r, plan{clocks: 20, period: time.Second, periods: 2}}.reminders(t.Context()))
	require.Len(t, r.Bars, 6)

	for _, b := range r.Bars[3:5] {
		require.True(t, b.OK, "%+v", b)
	}

	r = fresh()
	require.NoError(t, run{r, plan{rounds: 1, round: 50 * time.Millisecond}}.publishing(t.Context()))
	r.Dir = t.TempDir() // as for each part
	require.NoError(t, run{r, plan{rounds: 1, round: 50 * time.Millisecond}}.events(t.Context()))
	require.GreaterOrEqual(t, len(r.Bars), 4) // one more with the build tag faults

	r = fresh()
	require.NoError(t, run{r, plan{rounds: 1, round: 50 * time.Millisecond}}.saves(t.Context()))
	require.Len(t, r.Bars, 3)
}

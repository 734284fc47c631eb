package main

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
	require.Equal(t, report.ExitMeasured, command().Run(t.Context(), []string{"--help"}, &stdout, &stderr))
	require.Contains(t, stderr.String(), "usage: go run ./integration/bench/grains")
}

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()
	r := &report.Report{}
	require.NoError(t, plan{clocks: 20, period: time.Second, periods: 2}.reminders(t.Context(), r, io.Discard))
	require.Len(t, r.Bars, 6)
	for _, b := range r.Bars[3:5] {
		require.True(t, b.OK, "%+v", b)
	}
	r = &report.Report{}
	require.NoError(t, plan{rounds: 1, round: 50 * time.Millisecond}.publishing(t.Context(), r, io.Discard))
	require.NoError(t, plan{rounds: 1, round: 50 * time.Millisecond}.events(t.Context(), r, io.Discard))
	require.GreaterOrEqual(t, len(r.Bars), 4) // one more with the build tag faults
	r = &report.Report{}
	require.NoError(t, plan{rounds: 1, round: 50 * time.Millisecond}.saves(t.Context(), r, io.Discard))
	require.Len(t, r.Bars, 3)
}

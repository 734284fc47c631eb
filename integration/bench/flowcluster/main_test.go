package main

import (
	"io"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/stretchr/testify/require"
)

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()
	b := bench{plan{[]int{200}, time.Second / 2, 1, 2, 200 * time.Millisecond, fewAds(50), 0}, &report.Report{}, site{t.TempDir(), io.Discard}}
	b.measure(t.Context(), "idle", "operators", "queries", "ads")
	require.Empty(t, b.Failures)
	require.Len(t, b.Bars, 18)
}

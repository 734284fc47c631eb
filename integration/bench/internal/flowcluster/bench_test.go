package flowcluster

import (
	"io"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/stretchr/testify/require"
)

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()
	b := bench{&report.Run{Results: t.TempDir(), Progress: io.Discard}, plan{[]int{200}, time.Second / 2, 1, 2, 200 * time.Millisecond, fewAds(50)}}
	b.Measure(t.Context(), b.parts()...)
	require.Empty(t, b.Failures)
	require.Len(t, b.Bars, 20)
}

package report

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestATimeIsHeldAgainstABareOperation(t *testing.T) {
	var r Report
	for _, bare := range []Bare{Inserts(2), Fsync(t.TempDir()), RoundTrip(100), RoundTrip(1 << 20)} {
		r.Beside(bare, "a year", 3e16, 2)
	}
	require.Empty(t, r.Failures)
	for _, b := range r.Bars {
		t.Log(b.Bar, b.Times)
		require.False(t, b.OK)
	}
	r.Beside(Bare{"a wink", func() (float64, error) { return 200, nil }}, "a nod", 300, 2)
	require.Equal(t, Bar{Bar: "a nod ÷ a wink", Value: 1.5, Required: "<= 2", OK: true, Times: "300 ns ÷ 200 ns"}, r.Bars[4])

	r.Beside(Fsync(filepath.Join(t.TempDir(), "missing")), "a write", 1, 2)
	require.Len(t, r.Failures, 1)
	require.Len(t, r.Bars, 5)
}

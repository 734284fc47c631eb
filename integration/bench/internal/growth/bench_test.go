package growth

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
	require.Contains(t, stderr.String(), "usage: go run ./integration/bench growth")
}

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()

	r := &report.Run{Results: t.TempDir(), Progress: io.Discard}
	p := plan{sizes: []int{50, 500}, idle: time.Millisecond, load: 10 * time.Millisecond, changes: 2, questions: 200}
	require.NoError(t, p.measure(t.Context(), r))
	require.Len(t, r.Sections, 1)
	require.Len(t, r.Bars, len(r.Sections[0].Rows)+1, "one per row, and the goal of idle silos")

	for _, row := range r.Sections[0].Rows {
		require.Len(t, row, 1+len(p.sizes))
	}
}

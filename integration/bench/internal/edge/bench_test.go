package edge

import (
	"bytes"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// The silos and devices of the test are its own program, in another role.
func TestMain(m *testing.M) {
	Benchmark.Roles.Play()
	os.Exit(m.Run())
}

func TestFlags(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"--help"}, report.ExitMeasured, "-only parts"},
		{[]string{"--only", "back,lost", "--help"}, report.ExitMeasured, "usage: go run ./integration/bench edge"},
		{[]string{"--only=back,front"}, report.ExitUsage, `there is no part "front". Choose from page, device`},
		{[]string{"--only="}, report.ExitUsage, "there is no part"},
		{[]string{"--only"}, report.ExitUsage, "flag needs an argument"},
	} {
		var stderr bytes.Buffer
		require.Equal(t, c.code, Benchmark.Run(t.Context(), c.args, io.Discard, &stderr), c.args)
		require.Contains(t, stderr.String(), c.says)
	}
}

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()
	bars := map[string]int{"page": 7, "device": 8, "back": 2, "away": 8, "crowd": 9, "lost": 2, "friends": 2}
	for i, p := range Benchmark.Parts(new(report.Run)) {
		t.Run(p.Name, func(t *testing.T) {
			t.Parallel()

			if p.Name == "page" {
				browser.Need(t)
			}

			r := &report.Run{Short: true, Results: t.TempDir(), Progress: io.Discard}
			r.Measure(t.Context(), Benchmark.Parts(r)[i])
			require.Empty(t, r.Failures)
			require.Len(t, r.Bars, bars[p.Name])

			for _, b := range r.Bars {
				require.True(t, b.OK || p.Name != "lost", "%+v", b) // the others depend on the machine or on the size
			}
		})
	}
}

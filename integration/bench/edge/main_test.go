package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/samples/browser"
)

// The silos and devices of the test are its own program, in another role.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == serveCommand {
		os.Exit(run(context.Background(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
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
		{[]string{"--only", "back,lost", "--help"}, report.ExitMeasured, "usage: go run ./integration/bench/edge"},
		{[]string{"--only=back,front"}, report.ExitUsage, `there is no part "front". Choose from page, device`},
		{[]string{"--only"}, report.ExitUsage, "there is no part"},
	} {
		var stderr bytes.Buffer
		require.Equal(t, c.code, run(t.Context(), c.args, nil, io.Discard, &stderr), c.args)
		require.Contains(t, stderr.String(), c.says)
	}
}

func TestEveryBarIsMeasured(t *testing.T) {
	t.Parallel()
	bars := map[string]int{"page": 7, "device": 8, "back": 2, "away": 8, "crowd": 9, "lost": 2, "friends": 2}
	for _, p := range parts {
		t.Run(p.name, func(t *testing.T) {
			t.Parallel()
			if p.name == "page" {
				browser.Need(t)
			}
			r := shortPlan.measure(t.Context(), []part{p}, t.TempDir(), io.Discard)
			require.Empty(t, r.Failures)
			require.Len(t, r.Bars, bars[p.name])
			for _, b := range r.Bars {
				require.True(t, b.OK || p.name != "lost", "%+v", b) // the others depend on the machine or on the size
			}
		})
	}
}

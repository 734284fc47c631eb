package main

import (
	"bytes"
	"io"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// The silos and clients of the test are its own program, in another role.
func TestMain(m *testing.M) {
	roles.Play()
	os.Exit(m.Run())
}

func TestHelp(t *testing.T) {
	t.Parallel()
	var stdout, stderr bytes.Buffer
	require.Equal(t, report.ExitMeasured, program.Run(t.Context(), []string{"--help"}, nil, &stdout, &stderr))
	require.Contains(t, stderr.String(), "usage: go run ./integration/bench/clients")
}

func TestEverySiloIsMeasured(t *testing.T) {
	t.Parallel()

	r := &report.Run{Results: t.TempDir(), Progress: io.Discard}
	p := plan{processes: 2, clients: 2, warm: time.Millisecond, load: time.Second, stay: 100 * time.Millisecond}
	require.NoError(t, p.measure(t.Context(), r))
	require.Len(t, r.Sections, 1)
	require.Len(t, r.Sections[0].Rows, silos)
	require.Len(t, r.Bars, 2*silos+3)
}

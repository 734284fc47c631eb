package main

import (
	"bytes"
	"context"
	"encoding/csv"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

func command(ctx context.Context, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = run(ctx, args, &out, &errs)
	return code, out.String(), errs.String()
}

func TestRunsAreWrittenResumedAndCompared(t *testing.T) {
	dir := t.TempDir()
	args := []string{"--out", dir, "--nodes", "4", "--duration", "20s", "--memberships", "static,full-mesh"}
	code, _, stderr := command(t.Context(), args...)
	require.Equal(t, report.ExitMeasured, code, stderr)
	read := func(name string) string {
		b, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		return string(b)
	}
	rows, err := csv.NewReader(strings.NewReader(read("results.csv"))).ReadAll()
	require.NoError(t, err)
	require.Len(t, rows, 3)
	require.Contains(t, read("plots/counter-divergence-4.svg"), "full-mesh")
	require.Equal(t, 6, strings.Count(read("report.html"), `src="data:image/svg`))

	results, err := readResults(filepath.Join(dir, "results.json"))
	require.NoError(t, err)
	earlier := filepath.Join(dir, "earlier.json")
	results[0].Bytes *= 2
	require.NoError(t, os.WriteFile(earlier, resultsJSON(results), 0o644))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "runs", results[1].Name()+".json"), []byte("{"), 0o644))

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	code, _, stderr = command(interrupted, args...)
	require.Equal(t, report.ExitFailed, code)
	require.Contains(t, stderr, "interrupted after 1 of 2 runs")

	code, stdout, stderr := command(t.Context(), append(args, "--against", earlier)...)
	require.Equal(t, report.ExitMeasured, code, stderr)
	require.Equal(t, 1, strings.Count(stderr, "done earlier"))
	require.Contains(t, stdout, "(-50.0 %)")
	require.Contains(t, read("plots/counter-bytes.svg"), "the earlier build")
}

func TestBadFlagsAreNamed(t *testing.T) {
	for args, want := range map[string]string{
		"--scenarios beer":                  "choose from counter, set, ads, wine",
		"--nodes 1":                         "from 2 to",
		"--nodes 8,many":                    `"many" is not a valid number`,
		"--nodes 8 16":                      "by commas",
		"--periods 5":                       "such as 500ms",
		"--loss NaN":                        "from 0 to 30",
		"--loss 5 --processes":              "only the simulator",
		"--duration 1s":                     "the duration is 1s",
		"--standard --nodes 8":              "leave out --nodes",
		"--against main.go":                 "is not a results.json",
		"--scenarios wine --data elsewhere": "--data",
	} {
		code, _, stderr := command(t.Context(), strings.Fields(args)...)
		require.Equal(t, report.ExitUsage, code, args)
		require.Contains(t, stderr, want, args)
	}
}

func TestTheResultsOfTheReleaseCanBeRead(t *testing.T) {
	_, err := readResults("release.json")
	require.NoError(t, err)
}

package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestASweepIsReportedAndPlotted(t *testing.T) {
	t.Parallel()

	args := append(strings.Fields("--impressions 21 --phones 1 --period 1 --offline 0 --json --out"), filepath.Join(t.TempDir(), "new"))
	var stdout, stderr, tables strings.Builder
	synctest.Test(t, func(t *testing.T) { require.Zero(t, run(t.Context(), args, &stdout, &stderr), &stderr) })
	require.Contains(t, stderr.String(), "14 of 14 runs")

	var r report
	require.NoError(t, json.Unmarshal([]byte(stdout.String()), &r))
	require.True(t, r.OK)
	require.Len(t, r.Plots, 6)

	for _, file := range r.Plots {
		plot, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Regexp(t, `^.PNG|>plain counters: over-delivery<`, string(plot))
	}

	require.NoError(t, r.print(&tables, false))
	require.Regexp(t, ` 4 │ +24 │ +24 │ +14.3 % │ +19.0 % │ +21 │ +21 │ +0.0 %`, tables.String(), "four phones need six pages each")
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args, says string
		code       int
	}{
		{"--phones 0", "phones is 0: it must be from 1 to 10000", 2},
		{"--offline -1", "offline is -1", 2},
		{"--loss 100", "loss is 100", 2},
		{"--period 5s", `invalid value "5s"`, 2},
		{"--impressions 5,many", "such as 4000,6000", 2},
		{"--impressions 5,0", "impressions is 0", 2},
		{"sweep", `"sweep" is not a flag`, 2},
		{"--out main.go", "--out must name a directory", 1},
	} {
		var stdout, stderr strings.Builder
		require.Equal(t, c.code, run(t.Context(), strings.Fields(c.args), &stdout, &stderr), c.args)
		require.Contains(t, stderr.String(), c.says)
		require.Empty(t, stdout.String())
	}
}

func TestTheCommandsOfTheReadmeAreValid(t *testing.T) {
	t.Parallel()

	readme, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	commands := regexp.MustCompile(`(?m)^go run \./samples/adcounter/cmd/adcounter(.*)$`).FindAllStringSubmatch(string(readme), -1)
	require.NotEmpty(t, commands)

	for _, c := range commands {
		_, err := parse(strings.Fields(c[1]))
		require.NoError(t, err, c[0])
	}
}

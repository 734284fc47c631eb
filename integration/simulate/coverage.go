package main

import (
	"fmt"
	"maps"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/tools/cover"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// engines are the packages whose coverage is measured: the protocols of silos and devices, and their hosts.
var engines = []string{
	"cluster/consensus", "cluster/view", "cluster/replica", "cluster/link", "cluster/engine", "cluster/reminder", "cluster/device",
	"cluster/gateway", "cluster/internal/region", "cluster/silo/internal/...",
	"grains/host", "grains/variable/host", "grains/dataflow/host", "txn/commit", "txn/host",
}

// reportCoverage merges the counters of all seeds into one profile, and adds the share of each package to the results.
func (r *runner) reportCoverage(results *report.Report) error {
	file := filepath.Join(r.out, "coverage.out")
	if output, err := exec.Command("go", "tool", "covdata", "textfmt", "-i", r.coverage, "-o", file).CombinedOutput(); err != nil {
		return fmt.Errorf("merge the coverage counters: %w: %s", err, output)
	}

	profiles, err := cover.ParseProfiles(file)
	if err != nil {
		return err
	}

	const all = "all"
	statements, reached := map[string]int{}, map[string]int{}
	for _, p := range profiles {
		for _, name := range []string{all, strings.TrimPrefix(path.Dir(p.FileName), module)} {
			for _, block := range p.Blocks {
				statements[name] += block.NumStmt
				reached[name] += block.NumStmt * min(block.Count, 1)
			}
		}
	}

	share := func(name string) float64 { return float64(reached[name]) / float64(statements[name]) }
	table := results.Section("statement coverage", report.Row{"package", "statements", "reached"}, "For the lines: go tool cover -html "+file)
	for _, name := range slices.Sorted(maps.Keys(statements)) {
		table.Rows = append(table.Rows, report.Row{name, statements[name], report.Percent(share(name))})
	}

	results.Figure("statement coverage of the engines, in percent", 100*share(all))
	return nil
}

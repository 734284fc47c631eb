package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// This file makes the table of results that the terminal and the HTML report show. A run is one setting with its result.

// traits are the parts of a setting, other than scenario and nodes, in words.
var traits = []func(trial.Setting) string{
	func(s trial.Setting) string { return s.Membership },
	func(s trial.Setting) string { return s.Sync },
	func(s trial.Setting) string { return "period " + s.Period.String() },
	func(s trial.Setting) string { return "update every " + s.Interval.String() },
	func(s trial.Setting) string { return "for " + s.Duration.String() },
	func(s trial.Setting) string {
		return map[bool]string{true: fmt.Sprintf("%g %% loss", s.Loss)}[s.Loss > 0]
	},
	func(s trial.Setting) string { return fmt.Sprintf("seed %d", s.Seed) },
	func(s trial.Setting) string {
		return map[bool]string{false: "simulated", true: "processes"}[s.Processes]
	},
}

// describe lists the traits of s in which the runs differ, and those that they have in common.
func describe(s trial.Setting, runs []trial.Result) (variant, common string) {
	var own, shared []string
	for i, trait := range traits {
		word := trait(s)
		switch {
		case word == "":
		case i == 0 || slices.ContainsFunc(runs, func(r trial.Result) bool { return trait(r.Setting) != word }):
			own = append(own, word)
		default:
			shared = append(shared, word)
		}
	}

	return strings.Join(own, ", "), strings.Join(shared, ", ")
}

func size(bytes float64) string {
	for _, unit := range []string{"B", "KB", "MB"} {
		if bytes < 999.5 {
			return fmt.Sprintf("%.3g %s", bytes, unit)
		}
		bytes /= 1000
	}

	return report.Number(bytes) + " GB"
}

// change returns a figure's change as text, or nothing if it is the same.
func change(now, before float64) string {
	if now == before || before == 0 {
		return ""
	}

	percent := 100 * (now/before - 1)
	if math.Abs(percent) < 0.1 {
		return fmt.Sprintf(" (%+.1g %%)", percent)
	}

	return fmt.Sprintf(" (%+.1f %%)", percent)
}

// summary returns a header and a row for each run. Exact counts show how they differ from the earlier run of the same setting.
func summary(results, earlier []trial.Result) [][]string {
	rows := [][]string{{"scenario", "variant", "nodes", "messages", "sent", "× least", "rounds", "memory a node", "outcome"}}
	all := slices.Concat(results, earlier)
	for _, r := range results {
		before := r
		if i := slices.IndexFunc(earlier, func(e trial.Result) bool { return e.Setting == r.Setting }); i >= 0 {
			before = earlier[i]
		}

		variant, _ := describe(r.Setting, all)
		rounds, outcome := fmt.Sprint(r.Rounds), ""
		if r.Failure != "" {
			rounds = "FAILED"
		} else if r.Rounds != before.Rounds {
			rounds += fmt.Sprintf(" (%+d)", r.Rounds-before.Rounds)
		}

		if trial.Outcome(r.Scenario) != "" {
			outcome = fmt.Sprintf("%.1f %%", r.Outcome)
		}

		rows = append(rows, []string{r.Scenario, variant, fmt.Sprint(r.Nodes),
			fmt.Sprint(r.Messages) + change(float64(r.Messages), float64(before.Messages)),
			size(float64(r.Bytes)) + change(float64(r.Bytes), float64(before.Bytes)),
			fmt.Sprintf("%.2f", r.Overhead()) + change(r.Overhead(), before.Overhead()),
			rounds, size(float64(r.Memory)), outcome})
	}

	return rows
}

func printTable(w io.Writer, rows [][]string) {
	t := table.NewWriter()
	t.SetOutputMirror(w)
	t.SetStyle(table.StyleLight)
	t.Style().Format.Header = text.FormatDefault
	t.SuppressEmptyColumns()

	var configs []table.ColumnConfig
	for i, cells := range rows {
		var row table.Row
		for column, cell := range cells {
			row = append(row, cell)
			if i == 0 && column >= 2 {
				configs = append(configs, table.ColumnConfig{Number: column + 1, Align: text.AlignRight, AlignHeader: text.AlignRight})
			}
		}

		if i == 0 {
			t.AppendHeader(row)
		} else {
			t.AppendRow(row)
		}
	}

	t.SetColumnConfigs(configs)
	t.Render()
}

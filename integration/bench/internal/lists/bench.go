// Package lists measures what the watchers and queries of one large map cost a node, beside release 0.4.
//
// The program in testdata/tasks is built in both checkouts. Each of its runs is a new process that measures one scenario. The
// two builds take turns, and a ratio is the median of the rounds' ratios.
package lists

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

const (
	// release is the last in which each watcher and query decoded its own copy.
	release = "2c29b50"
	program = "integration/bench/internal/lists/testdata/tasks"

	rounds = 3
	// scalingBar bounds the CPU time per write with ten times the watchers, over that with the usual number.
	scalingBar = 12
)

// The builds, as indexes.
const released, current = 0, 1

// cost is what one run of the program prints.
type cost struct{ CPU, Heap float64 }

func cpu(c cost) float64  { return c.CPU / 1e6 }
func heap(c cost) float64 { return c.Heap / 1e6 }

// bar is a figure of a scenario, whose ratio to that of the release must be at most most.
type bar struct {
	name, unit string
	figure     func(cost) float64
	most, goal float64
}

// scenario is a run of the program. A short run has a tenth of the rows and readers.
type scenario struct {
	name          string
	rows, readers int
	bars          []bar
}

var (
	watchers = scenario{"watchers", 1000, 200, []bar{
		{"heap of 200 socket watchers of 1,000 items", "MB", heap, 0.2, 0.1},
		{"CPU per write to those watchers", "ms", cpu, 0.4, 0.2},
	}}
	scenarios = []scenario{
		watchers,
		{"queries", 10_000, 100, []bar{{"heap of 100 different live queries over 10⁴ rows", "MB", heap, 0.1, 0.02}}},
		{"typing", 100_000, 0, []bar{{"typing 12 letters over 10⁵ rows, at a silo", "ms", cpu, 0.15, 0.03}}},
		{"offline", 10_000, 0, []bar{{"one more letter over 10⁴ rows, in the offline node", "ms", cpu, 0.3, 0.1}}},
		{"page", 100_000, 0, []bar{{"the first page of 10⁵ rows that nobody watches", "ms", cpu, 0.5, 0.1}}},
	}
)

type comparison struct {
	*report.Run
	programs [2]string
	table    *report.Section
}

// Benchmark is bench lists.
var Benchmark = report.Benchmark{
	Name: "bench lists", Results: "lists.json",
	About: "Measures the memory and CPU time of watchers and queries of a large map, beside " + release + "; five minutes once both are built, 2 GB.",
	Parts: func(r *report.Run) []report.Part {
		c := &comparison{Run: r}
		parts := []report.Part{{Measure: c.build}}
		for _, s := range scenarios {
			parts = append(parts, report.Part{Name: s.name, Measure: func(ctx context.Context) error { return c.compare(ctx, s) }})
		}

		return append(parts, report.Part{Name: "scaling", Measure: c.scaling})
	},
}

// build builds the program in both checkouts.
func (c *comparison) build(ctx context.Context) error {
	old, err := releases.Source(ctx, release, program)
	if err != nil {
		return err
	}

	for build, root := range [2]string{released: old, current: c.Root} {
		c.Say("building in %s", root)
		c.programs[build] = filepath.Join(c.Results, fmt.Sprint("lists-tasks", build))
		if err := child.Build(ctx, root, "./"+program, c.programs[build]); err != nil {
			return err
		}
	}
	c.table = c.Section("CPU time and live heap of the serving process", report.Row{"", "unit", release, "this build", "goal of the ratio"},
		"The sockets belong to another process. A short run has a tenth of the rows and readers, so its bars mean nothing.")
	return nil
}

// run runs a scenario once.
func (c *comparison) run(ctx context.Context, build int, s scenario) (measured cost, err error) {
	scale := report.Plan(c.Run, 1, 10)
	said, err := child.Run(ctx, "", c.programs[build], s.name, strconv.Itoa(s.rows/scale), strconv.Itoa(s.readers/scale))
	if err != nil {
		return measured, err
	}

	return measured, json.Unmarshal([]byte(said.Output), &measured)
}

// inTurns returns the costs of two rivals by round. Each goes first in every other round.
func (c *comparison) inTurns(run func(rival int) (cost, error)) (costs [2][]cost, err error) {
	for turn := range 2 * report.Plan(c.Run, rounds, 1) {
		rival := (turn + turn/2) % 2
		measured, err := run(rival)
		if err != nil {
			return costs, err
		}

		costs[rival] = append(costs[rival], measured)
	}

	return costs, nil
}

func figures(costs []cost, figure func(cost) float64) (all []float64) {
	for _, c := range costs {
		all = append(all, figure(c))
	}
	return all
}

func (c *comparison) compare(ctx context.Context, s scenario) error {
	c.Say("%s", s.name)
	costs, err := c.inTurns(func(build int) (cost, error) { return c.run(ctx, build, s) })
	if err != nil {
		return err
	}

	for _, b := range s.bars {
		before := figures(costs[released], b.figure)
		now := figures(costs[current], b.figure)
		c.AtMost(b.name+" / "+release, stats.Ratio(now, before), b.most)
		c.table.Rows = append(c.table.Rows, report.Row{b.name, b.unit, report.Number(stats.Median(before)), report.Number(stats.Median(now)), b.goal})
	}

	return nil
}

// scaling measures only this build.
func (c *comparison) scaling(ctx context.Context) error {
	c.Say("scaling")
	rivals := [2]scenario{watchers, watchers}
	rivals[1].readers *= 10
	costs, err := c.inTurns(func(rival int) (cost, error) { return c.run(ctx, current, rivals[rival]) })
	if err != nil {
		return err
	}

	few, many := figures(costs[0], cpu), figures(costs[1], cpu)
	c.AtMost("CPU per write with ten times the watchers / with 200", stats.Ratio(many, few), scalingBar)
	c.table.Rows = append(c.table.Rows, report.Row{"CPU per write to 2,000 watchers", "ms", report.None, report.Number(stats.Median(many)), report.None})

	return nil
}

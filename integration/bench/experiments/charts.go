package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"gonum.org/v1/plot/plotter"

	"github.com/martinelli-go/martinelli/integration/bench/internal/chart"
	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
)

// This file draws the plots of each scenario, for plan.write. A variant is a setting without its scenario and its number of
// nodes; describe (summary.go) names it. Each variant is one curve, and the results of --against get curves of their own.

// chapter is what the report shows of one scenario.
type chapter struct {
	Scenario, Common, Outcome string
	Table                     [][]string
	Failures                  []string
	Figures                   []figure
}

type figure struct {
	Title string
	SVG   []byte
}

// drawAll writes each chart as SVG and PNG, and returns the chapters of the report.
func drawAll(dir string, results, earlier []trial.Result) (chapters []chapter, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	for _, scenario := range trial.Scenarios {
		other := func(r trial.Result) bool { return r.Scenario != scenario }
		now := slices.DeleteFunc(slices.Clone(results), other)
		before := slices.DeleteFunc(slices.Clone(earlier), other)

		if len(now) == 0 {
			continue
		}

		ch := chapter{Scenario: scenario, Outcome: trial.Outcome(scenario), Table: summary(now, before)}
		_, ch.Common = describe(now[0].Setting, slices.Concat(now, before))

		for _, r := range now {
			if r.Failure != "" {
				ch.Failures = append(ch.Failures, r.Name()+": "+r.Failure)
			}
		}

		for _, c := range chartsOf(scenario, now, before) {
			for _, format := range []string{"svg", "png"} {
				b, err := c.Render(format)
				if err == nil {
					err = replaceFile(filepath.Join(dir, scenario+"-"+c.Name+"."+format), b)
				}

				if err != nil {
					return nil, fmt.Errorf("plotting %q: %w", c.Title, err)
				}

				if format == "svg" {
					ch.Figures = append(ch.Figures, figure{c.Title, b})
				}
			}
		}

		chapters = append(chapters, ch)
	}

	return chapters, nil
}

// chartsOf returns the charts of one scenario: figures against the number of nodes, then the course of the runs for
// each number of nodes. A variant has the same colour in all of them.
func chartsOf(scenario string, now, before []trial.Result) (charts []chart.Chart) {
	all := slices.Concat(now, before)
	var variants []string
	var sizes []int
	variantOf := make([]int, len(all))
	for i, r := range all {
		name, _ := describe(r.Setting, all)
		if !slices.Contains(variants, name) {
			variants = append(variants, name)
		}

		variantOf[i] = slices.Index(variants, name)
		if i < len(now) {
			sizes = append(sizes, r.Nodes)
		}
	}

	add := func(c chart.Chart, points func(trial.Result) plotter.XYs) {
		c.Title = scenario + ": " + c.Title
		for i, r := range all {
			v := variantOf[i]
			earlier := i >= len(now)
			at := slices.IndexFunc(c.Curves, func(k chart.Curve) bool { return k.Style == v && k.Earlier == earlier })
			if xys := points(r); len(xys) == 0 {
				continue
			} else if at < 0 {
				c.Curves = append(c.Curves, chart.Curve{Name: variants[v], Style: v, Earlier: earlier, Points: xys})
			} else {
				c.Curves[at].Points = append(c.Curves[at].Points, xys...)
				slices.SortStableFunc(c.Curves[at].Points, func(a, b plotter.XY) int { return cmp.Compare(a.X, b.X) })
			}
		}

		if len(c.Curves) > 0 {
			charts = append(charts, c)
		}
	}

	bySize := func(c chart.Chart, y func(trial.Result) float64) {
		c.BySize = true
		c.X = "nodes"

		add(c, func(r trial.Result) plotter.XYs {
			if r.Failure != "" || c.Log && y(r) <= 0 {
				return nil
			}
			return plotter.XYs{{X: float64(r.Nodes), Y: y(r)}}
		})
	}

	bySize(chart.Chart{Name: "bytes", Title: "bytes sent", Y: "all nodes, overlay included", Unit: size, Log: true},
		func(r trial.Result) float64 { return float64(r.Bytes) })
	bySize(chart.Chart{Name: "overhead", Title: "overhead", Y: "entries sent ÷ the least possible"}, trial.Result.Overhead)
	bySize(chart.Chart{Name: "memory", Title: "memory", Y: "for each node", Unit: size},
		func(r trial.Result) float64 { return float64(r.Memory) })
	bySize(chart.Chart{Name: "convergence", Title: "time to converge", Y: "seconds after the last change"},
		func(r trial.Result) float64 { return float64(r.Converged) })

	if outcome := trial.Outcome(scenario); outcome != "" {
		bySize(chart.Chart{Name: "outcome", Title: outcome, Y: "per cent"}, func(r trial.Result) float64 { return r.Outcome })
	}

	slices.Sort(sizes)
	for _, nodes := range slices.Compact(sizes) {
		overTime := func(c chart.Chart, y func(trial.Sample) float64) {
			c.Name, c.Title, c.X = fmt.Sprintf("%s-%d", c.Name, nodes), fmt.Sprintf("%s, %d nodes", c.Title, nodes), "seconds"
			add(c, func(r trial.Result) (xys plotter.XYs) {
				if r.Nodes == nodes {
					for _, s := range r.Samples {
						xys = append(xys, plotter.XY{X: float64(s.At), Y: y(s)})
					}
				}

				return xys
			})
		}

		overTime(chart.Chart{Name: "divergence", Title: "divergence", Y: "changes that a node lacks, on average"},
			func(s trial.Sample) float64 { return s.Divergence })
		overTime(chart.Chart{Name: "bytes", Title: "bytes sent so far", Y: "all nodes, overlay included", Unit: size},
			func(s trial.Sample) float64 { return float64(s.Bytes) })
	}

	return charts
}

package web

import (
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Benchmark is bench web.
var Benchmark = report.Benchmark{
	Name: "bench web", Results: "web.json", Roles: child.Roles{siloRole: serve},
	About: "Measures Silo.API and the TypeScript client; a few minutes.",
	Parts: func(shared *report.Run) []report.Part {
		r := &run{shared}
		return []report.Part{
			{Name: "sizes", Measure: r.sizes},
			{Name: "calls", Measure: r.calls},
			{Name: "values", Measure: r.values},
			{Name: "purchases", Measure: r.purchases},
			{Name: "node", Measure: r.node},
			{Name: "tabs", Measure: r.tabs},
		}
	},
}

// run is one run of the benchmark.
type run struct{ *report.Run }

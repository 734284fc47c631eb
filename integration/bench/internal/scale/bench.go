// Package scale measures overlays and synchronisation at up to 10,000 nodes, and ends with a table of bars.
//
//	go run ./integration/bench scale [--only PART,PART] [--short] [--json]
//
// The parts are:
//
//	lasp       Lasp's counter scenario at 32 to 1,024 simulated nodes
//	large      a shorter form of it at 10,000
//	churn      samples/adcounter on 1,024 simulated nodes, of which 10 % are replaced each minute
//	interest   what nodes store and receive that want 1 % of 10,000 variables
//	broadcast  broadcasts over HyParView at 1,024 nodes, before and after 30 % of them die
//	processes  64 processes that run nothing but the overlay
//	sync       what silos send each other for variables (requires ../shared/data/overlays.json)
//	counts     the standard scenarios twice, against the committed counts (requires ../shared/data/xwines)
package scale

import (
	"context"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/synccount"
)

// Benchmark is bench scale.
var Benchmark = report.Benchmark{
	Name: "bench scale", Results: "scale.json",
	About: "Measures overlays and synchronisation at up to 10,000 nodes; about 15 minutes, 7 GB.",
	Parts: func(r *report.Run) []report.Part {
		b := &bench{r}
		return []report.Part{
			{Name: "lasp", Measure: b.lasp},
			{Name: "large", Measure: b.large},
			{Name: "churn", Measure: b.churn},
			{Name: "interest", Measure: b.interest},
			{Name: "broadcast", Measure: b.broadcast},
			{Name: "processes", Measure: b.processes},
			{Name: "sync", Measure: func(context.Context) error { return synccount.Bars(&r.Report, r.Short, r.Progress) }},
			{Name: "counts", Measure: b.counts},
		}
	},
}

// bench is one run.
type bench struct{ *report.Run }

package scale

import (
	"context"

	"github.com/martinelli-go/martinelli/integration/bench/internal/synccount"
	"github.com/martinelli-go/martinelli/integration/internal/report"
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

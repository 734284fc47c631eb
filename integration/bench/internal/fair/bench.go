package fair

import (
	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Benchmark is bench fair.
var Benchmark = report.Benchmark{
	Name: "bench fair", Results: "fair.json", Roles: child.Roles{roleBurn: burn, roleFlood: flood},
	About: "Measures how far one principal slows the others; five minutes, 3 GB.",
	Parts: func(r *report.Run) []report.Part { return []report.Part{{Name: "fair", Measure: run{r}.fair}} },
}

const roleBurn, roleFlood = "fair-burn", "fair-flood"

// run is one run of the benchmark.
type run struct{ *report.Run }

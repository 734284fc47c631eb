package text

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Directories, seen from the module's root.
const (
	home      = "integration/bench/internal/text"
	tracesDir = "../shared/data/traces"
)

// patience bounds each part.
const patience = 15 * time.Minute

// plan says how much is measured.
type plan struct {
	transactions int // of each trace; 0 for all
	rounds       int
	small, large int // characters of the texts that are typed into
	keystrokes   int // in each turn
	histories    int
}

var (
	fullPlan  = plan{rounds: 5, small: 10_000, large: 1_000_000, keystrokes: 300, histories: 100_000}
	shortPlan = plan{transactions: 1000, rounds: 1, small: 1000, large: 10_000, keystrokes: 50, histories: 100}
)

// Benchmark is bench text.
var Benchmark = report.Benchmark{
	Name: "bench text", Results: "text.json", Roles: child.Roles{siloRole: serve},
	About: "Measures texts that merge, beside Yjs and Loro; 12 minutes. It reads " + tracesDir + ".",
	Parts: func(shared *report.Run) []report.Part {
		r := &run{shared, report.Plan(shared, fullPlan, shortPlan)}
		return []report.Part{
			bounded("traces", r.traces),
			bounded("peers", r.peers),
			bounded("devices", r.devices),
			bounded("typing", r.typing),
			bounded("model", r.model),
		}
	},
}

// run is one run of the benchmark.
type run struct {
	*report.Run
	plan
}

func bounded(name string, measure func(context.Context) error) report.Part {
	return report.Part{Name: name, Measure: func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		return measure(ctx)
	}}
}

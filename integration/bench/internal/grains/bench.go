package grains

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/bench/internal/grains/clocks"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// Benchmark is bench grains.
var Benchmark = report.Benchmark{
	Name: "bench grains", Results: "grains.json",
	About: "Measures reminders, 100,000 of them, while a silo dies, streams, and saves; five minutes.",
	Parts: func(shared *report.Run) []report.Part {
		r := run{shared, report.Plan(shared, fullPlan, shortPlan)}
		return []report.Part{
			{Name: "reminders", Measure: r.reminders},
			{Name: "publishing", Measure: r.publishing},
			{Name: "events", Measure: r.events},
			{Name: "saves", Measure: r.saves},
			{Name: "postgres", Measure: r.postgres},
			{Name: "tests", Measure: r.tests},
		}
	},
}

// run is one run of a benchmark.
type run struct {
	*report.Run
	plan
}

// plan is how much is measured.
type plan struct {
	clocks  int
	period  time.Duration
	periods int // before the silo dies, and after it

	rounds int           // of publishing
	round  time.Duration // each, bare and not
}

var (
	fullPlan  = plan{100_000, 10 * time.Second, 3, 5, 2 * time.Second}
	shortPlan = plan{200, time.Second, 2, 3, 300 * time.Millisecond}
)

// start starts three silos in memory.
func start(ctx context.Context, streams grains.EventProvider) (*rig.Cluster, error) {
	return rig.Start(ctx, 3, silo.Config{Grains: clocks.Grains(), Streams: streams})
}

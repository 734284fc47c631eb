package flowcluster

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
)

// Benchmark is bench flow-cluster.
var Benchmark = report.Benchmark{
	Name: "bench flow-cluster", Results: "flow-cluster.json",
	About: "Measures dataflow, idle variables and queries on real silos; some minutes, 6 GB.",
	Parts: func(r *report.Run) []report.Part { return bench{r, report.Plan(r, fullPlan, shortPlan)}.parts() },
}

// plan is how much is measured.
type plan struct {
	sizes   []int              // ascending
	turn    time.Duration      // of each load
	turns   int                // of which the median is taken
	samples int                // of single operations
	idle    time.Duration      // the IdleAfter of the silo with many variables
	ads     experiment.Setting // around which the advertisement counter is swept
}

var (
	fullPlan  = plan{[]int{1e3, 1e4, 1e5, 1e6}, 2 * time.Second, 3, 1000, 5 * time.Second, experiment.Default()}
	shortPlan = plan{[]int{1e3, 1e4}, time.Second / 2, 1, 100, time.Second, fewAds(1000)}
)

// mostNoise is by how much a figure may change that is to stay flat.
const mostNoise = 2

type bench struct {
	*report.Run
	plan
}

func (b bench) parts() []report.Part {
	return []report.Part{
		{Name: "idle", Measure: b.idleVariables},
		{Name: "operators", Measure: b.operators},
		{Name: "queries", Measure: b.queries},
		{Name: "live-query", Measure: b.liveQueries},
		{Name: "ads", Measure: b.advertisements},
	}
}

func (b bench) largest() int { return slices.Max(b.sizes) }

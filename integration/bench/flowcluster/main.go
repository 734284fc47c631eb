// Command flowcluster measures dataflow, idle variables and queries on real silos, and ends with a table of bars.
//
//	go run ./integration/bench/flowcluster [--only PARTS] [--short] [--json]
//
// The silos run in this process. Each has a data directory, and they talk over TCP. Those of the advertisement counter
// are in memory. The part "earlier" starts a process for each turn.
//
// It exits 0 when it could measure, even if a bar is missed, and says so; 1 when it could not; 2 for flags that it does
// not know. The bars are written to integration/results/flow-cluster.json too.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == turnCommand {
		os.Exit(takeTurn())
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := command().Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

func command() *report.Command {
	c := &report.Command{
		Name:    "bench/flowcluster",
		About:   "Measures dataflow, idle variables and queries on real silos; eight minutes, 6 GB.",
		Results: "flow-cluster.json",
		Parts:   []string{"idle", "operators", "earlier", "queries", "ads"},
	}
	c.Measure = func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		b := bench{fullPlan, &report.Report{Environment: report.Machine()}, site{results, stderr}}
		if short {
			b.plan = shortPlan
		}
		b.measure(ctx, c.Parts...)
		return b.Report
	}
	return c
}

// plan is how much is measured.
type plan struct {
	sizes   []int              // ascending
	turn    time.Duration      // of each load
	turns   int                // of which the median is taken
	samples int                // of single operations
	idle    time.Duration      // the IdleAfter of the silo with many variables
	ads     experiment.Setting // around which the advertisement counter is swept
	pairs   int                // of turns of this build and the earlier one
}

var (
	fullPlan  = plan{[]int{1e3, 1e4, 1e5, 1e6}, 2 * time.Second, 3, 1000, 5 * time.Second, experiment.Default(), 15}
	shortPlan = plan{[]int{1e3, 1e4}, time.Second / 2, 1, 100, time.Second, fewAds(1000), 2}
)

// mostNoise is by how much a figure may change that is to stay flat.
const mostNoise = 2

type bench struct {
	plan
	*report.Report
	site
}

func (b bench) measure(ctx context.Context, names ...string) {
	parts := map[string]func(context.Context) error{
		"idle": b.idleVariables, "operators": b.operators, "earlier": b.besideEarlier, "queries": b.queries, "ads": b.advertisements,
	}
	for _, name := range names {
		if err := parts[name](ctx); err != nil {
			b.Failures = append(b.Failures, fmt.Errorf("not measured: %w", err))
		}
		debug.FreeOSMemory()
	}
}

func (b bench) largest() int { return slices.Max(b.sizes) }

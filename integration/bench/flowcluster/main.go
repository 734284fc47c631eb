// Command flowcluster measures dataflow, idle variables and queries on real silos, and ends with a table of bars.
//
//	go run ./integration/bench/flowcluster [--short] [--json]
//
// The silos run in this process. Each has a data directory, and they talk over TCP. Those of the advertisement counter
// are in memory.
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
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := command.Run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

var command = report.Command{
	Name:    "bench/flowcluster",
	About:   "Measures dataflow, idle variables and queries on real silos; five minutes, 6 GB.",
	Results: "flow-cluster.json",
	Measure: func(ctx context.Context, short bool, results string, stderr io.Writer) *report.Report {
		b := bench{fullPlan, &report.Report{Environment: report.Machine()}, results, stderr}
		if short {
			b.plan = shortPlan
		}
		b.measure(ctx)
		return b.Report
	},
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
	plan
	*report.Report
	results  string
	progress io.Writer
}

func (b bench) measure(ctx context.Context) {
	for _, part := range []func(context.Context) error{b.idleVariables, b.operators, b.queries, b.advertisements} {
		if err := part(ctx); err != nil {
			b.Failures = append(b.Failures, fmt.Errorf("not measured: %w", err))
		}
		debug.FreeOSMemory()
	}
}

func (b bench) largest() int { return slices.Max(b.sizes) }

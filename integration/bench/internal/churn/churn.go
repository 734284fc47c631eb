// Package churn measures what changes of the membership cost: the traffic of a join, and what replaced silos leave behind. It
// also counts the messages of an idle cluster. It runs the tests of integration/suites/churn, because only tests have simulated time.
package churn

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Benchmark is bench churn.
var Benchmark = report.Benchmark{
	Name: "bench churn", Results: "churn.json",
	About: "Measures a join and the idle messages at 100 silos, and the heap and goroutines after 400 replaced silos; 15 minutes.",
	Flags: func(flags *flag.FlagSet) {
		flags.IntVar(&chosen.silos, "silos", 0, "the `number` of silos in the large cluster (default 100)")
		flags.IntVar(&chosen.replaced, "replaced", 0, "the `number` of silos that are replaced (default 400)")
		flags.IntVar(&chosen.variables, "variables", 0, "the `number` of variables (default 3000)")
	},
	Parts: func(shared *report.Run) []report.Part {
		plan := report.Plan(shared, fullSizes, shortSizes)
		r := &run{shared, sizes{
			silos:     cmp.Or(chosen.silos, plan.silos),
			replaced:  cmp.Or(chosen.replaced, plan.replaced),
			variables: cmp.Or(chosen.variables, plan.variables),
		}}

		return []report.Part{{Name: "join", Measure: r.join}, {Name: "replace", Measure: r.replace}, {Name: "idle", Measure: r.idle}}
	},
}

type sizes struct{ silos, replaced, variables int }

var (
	fullSizes  = sizes{silos: 100, replaced: 400, variables: 3000}
	shortSizes = sizes{silos: 10, replaced: 20, variables: 300}
	// chosen has the sizes that flags have set, and 0 for the others.
	chosen sizes
)

// run is one run of the benchmark.
type run struct {
	*report.Run
	sizes
}

// test runs one test at the chosen sizes, and returns its figures.
func (r *run) test(ctx context.Context, name string) (map[string]float64, error) {
	return r.GoTest(ctx, "integration/suites/churn", "-run", "^"+name+"$", "-timeout", "0", "-no-limits",
		"-silos", strconv.Itoa(r.silos), "-replaced", strconv.Itoa(r.replaced), "-variables", strconv.Itoa(r.variables))
}

func (r *run) join(ctx context.Context) error {
	figures, err := r.test(ctx, "TestJoinTraffic")
	if err != nil {
		return err
	}

	r.AtMost(fmt.Sprintf("a join at %d silos with %d variables, MB (goal: 20)", r.silos, r.variables), figures["bytes"]/1e6, 40)
	return nil
}

func (r *run) replace(ctx context.Context) error {
	figures, err := r.test(ctx, "TestReplacedSilosLeaveNothingBehind")
	if err != nil {
		return err
	}

	after := fmt.Sprintf("after %d replaced silos", r.replaced)
	ratio := fmt.Sprintf("%s ÷ after %d", after, r.replaced/2)

	r.Figure("heap "+after+", MB", figures["heap-end"]/1e6)
	r.AtMost("heap "+ratio, figures["heap-end"]/figures["heap-half"], 1.15)
	r.Figure("goroutines "+after, figures["goroutines-end"])
	r.AtMost("goroutines "+ratio, figures["goroutines-end"]/figures["goroutines-half"], 1.15)
	return nil
}

func (r *run) idle(ctx context.Context) error {
	figures, err := r.test(ctx, "TestIdleMessages")
	if err != nil {
		return err
	}

	// Without the limit on pings, each silo would send one more.
	r.AtMost("idle messages per silo and second at 10 silos", figures["messages-small"], 26.9)
	r.AtMost(fmt.Sprintf("idle messages per silo at %d silos ÷ at 10", r.silos), figures["messages-large"]/figures["messages-small"], 3)
	return nil
}

// Package scaledown measures how eight real silos become three under load. It runs the test of integration/suites/scaledown
// at full size.
package scaledown

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/internal/report"
)

// Benchmark is bench scaledown.
var Benchmark = report.Benchmark{
	Name: "bench scaledown", Results: "scaledown.json",
	About: "Lets eight silos with 100,000 variables become three under load, by SIGTERM and by drain; some minutes.",
	Flags: func(flags *flag.FlagSet) {
		flags.IntVar(&chosenVariables, "variables", 0, "the `number` of variables (default 100000)")
	},
	Parts: func(r *report.Run) []report.Part {
		return []report.Part{
			{Name: "sigterm", Measure: func(ctx context.Context) error { return measure(ctx, r, "SIGTERM") }},
			{Name: "drain", Measure: func(ctx context.Context) error { return measure(ctx, r, "drain") }},
		}
	},
}

// chosenVariables is the value of the flag, or 0.
var chosenVariables int

// measure runs the subtest for one way of leaving. That fails if a silo exits with an error, or a read misses a write.
func measure(ctx context.Context, r *report.Run, way string) error {
	variables := cmp.Or(chosenVariables, report.Plan(r, 100_000, 2000))

	figures, err := r.GoTest(ctx, "integration/suites/scaledown",
		"-run", "^TestEightProcessesBecomeThreeUnderLoad$/^"+way+"$", "-timeout", "0", "-variables", strconv.Itoa(variables))
	if err != nil {
		return err
	}

	missing, reported := figures["missing"]
	if !reported {
		return fmt.Errorf("the test for %s has reported no result", way)
	}

	r.Figure(fmt.Sprintf("%s: five of eight silos leave with %d variables, seconds", way, variables), figures["seconds"])
	r.Figure(way+": writes acknowledged under load", figures["under-load"])
	r.Exactly(way+": acknowledged writes that are missing", int(missing), 0)

	return nil
}

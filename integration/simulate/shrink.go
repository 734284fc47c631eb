package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// schedulesPerStep is how many timings are tried for each simpler plan. Any change of the plan shifts the schedule,
// so one run that passes says little.
const schedulesPerStep = 4

// shrink simplifies one draw after another, and keeps each change with which the same checker still fails.
// After an error it returns the simplest failure so far.
func shrink(failure finished, run func(plan.Run) (finished, error)) (finished, error) {
	drawn, err := failure.Draw()
	if err != nil {
		return failure, err
	}

	names := slices.DeleteFunc(drawn.Shrinkable(), func(name string) bool { return name == "silos" && drawn[name] < plan.Simplest(name) })
	for i, name := range names {
		progress("shrinking, step %d of %d: %s=%d", i+1, len(names), name, plan.Simplest(name))
		simpler := failure.Run
		simpler.Overrides = strings.TrimSpace(fmt.Sprint(simpler.Overrides, " ", name, "=", plan.Simplest(name)))

		for range schedulesPerStep {
			f, err := run(simpler)
			if err != nil {
				return failure, err
			}

			if f.Checker == failure.Checker {
				failure = f
				break
			}

			simpler.Schedule++
		}
	}

	return failure, nil
}

func (r *runner) shrinkAndAnnounce(ctx context.Context, failure finished) (finished, error) {
	simplest, err := shrink(failure, func(run plan.Run) (finished, error) { return r.run(ctx, run) })
	if ctx.Err() != nil { // An interrupt keeps what was achieved.
		err = nil
	}

	if err != nil || simplest.Run == failure.Run {
		return simplest, err
	}

	return simplest, r.announce(simplest, "-shrunk")
}

package main

import (
	"cmp"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
)

// revisitEvery is which runs of a search revisit a point, if there is one that is seldom reached.
const revisitEvery = 4

// agenda chooses the runs of a search: consecutive seeds, and between them revisits. A revisit repeats the plan of a seed that has
// reached a rare point, with another timing and with pauses at that point. All that it chooses is in the plan.Run, so a replay
// does not depend on the search.
type agenda struct {
	options  options
	coverage *pointCoverage

	mu              sync.Mutex
	seeds, revisits uint64 // how many were handed out
}

func (a *agenda) next() plan.Run {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.options.revisit && (a.seeds+a.revisits+1)%a.revisitInterval() == 0 {
		if point, seed, ok := a.coverage.nextRevisit(); ok {
			return a.revisitOf(point, seed)
		}
	}

	run := a.options.run
	run.Seed = a.options.from + a.seeds
	a.seeds++
	return run
}

// revisitInterval returns in how many runs one is a revisit.
func (a *agenda) revisitInterval() uint64 {
	engine, err := plan.EngineNamed(a.options.run.Engine)
	if err != nil || a.options.run.Overrides != "" { // Whole clusters have no engine.
		return revisitEvery
	}

	return cmp.Or(engine.RevisitEvery, revisitEvery)
}

// revisitOf returns the next revisit. The flags --set and --point take precedence. a.mu is held.
func (a *agenda) revisitOf(point string, seed uint64) plan.Run {
	a.revisits++
	pauses := []string{"point-ms=2000", "point-ms=300"}[a.revisits%2]

	run := a.options.run
	run.Seed = seed
	run.Schedule += a.revisits
	run.Point = cmp.Or(run.Point, point)
	run.Overrides = strings.TrimSpace(pauses + " " + run.Overrides)
	return run
}

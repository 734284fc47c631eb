package interpreter

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	silos = 3
	// quietPeriod is how long nothing must have happened before the effects are read. It exceeds a long sleep.
	quietPeriod = 4 * time.Second
	// timeLimit is after how much simulated time unfinished work counts as hanging.
	timeLimit = 2 * time.Minute
)

// Lab runs many programs at once on one cluster. Each run has grains and variables of its own.
type Lab struct {
	cluster *graintest.Cluster
	// errand is Errand, whose step cannot name it without an initialization cycle.
	errand txn.SagaOf[Request]
	// homes has a value of Key.Home for each silo.
	homes []string
	runs  []*run
	// running counts goroutines, methods and hooks of programs. changes counts all updates of runs.
	running, changes atomic.Int64
}

// Run starts a cluster, and runs each program in each placement. The traces of a program are in the order of program.Placements.
// Call it inside synctest.Test.
func Run(t *testing.T, setup Setup, programs []*program.Program) [][]*program.Trace {
	lab := &Lab{errand: Errand}
	kinds := lab.kinds()
	if setup.Moves {
		ungroupPayments(kinds)
	}

	lab.cluster = graintest.StartWith(t, graintest.Config{
		Silos: silos, Grains: kinds, MaxMessage: maxMessage, Ledgers: setup.Ledgers, FixedPlacement: setup.FixedPlacement,
	})
	lab.cluster.Settle()
	lab.findHomes(t)

	traces := make([][]*program.Trace, len(programs))
	for i, p := range programs {
		for _, placement := range program.Placements {
			traces[i] = append(traces[i], lab.prepare(p, placement))
		}
	}

	if setup.Moves {
		lab.beginMoves(t)
	}
	for _, r := range lab.runs {
		lab.start(func() { r.main(t.Context()) })
	}
	lab.awaitQuiet()

	var inspections sync.WaitGroup
	for _, r := range lab.runs {
		inspections.Go(func() { r.inspect(t.Context()) })
	}
	inspections.Wait()

	return traces
}

func (l *Lab) run(id int) *run { return l.runs[id] }

// start runs a goroutine that awaitQuiet waits for.
func (l *Lab) start(f func()) {
	l.running.Add(1)

	go func() {
		defer l.running.Add(-1)
		f()
	}()
}

// findHomes activates grains of different groups, until it has found a group on each silo.
func (l *Lab) findHomes(t *testing.T) {
	l.homes = make([]string, silos)
	activations := make([]int, silos)

	for n := 0; slices.Contains(l.homes, ""); n++ {
		probe := GetBusiness(l.cluster, Key{Home: fmt.Sprint("home", n), Run: -1})
		if _, err := probe.TaxNumber(t.Context()); err != nil {
			t.Fatalf("cannot find a group of grains on each silo: %v", err)
		}

		for i := range silos {
			count := l.cluster.Silo(i).Stats().Activations[probe.GrainID().Kind()]
			if count > activations[i] {
				l.homes[i] = fmt.Sprint("home", n)
			}
			activations[i] = count
		}
	}
}

// prepare adds a run, and returns its trace. The program's seed chooses among the silos that the placement allows.
func (l *Lab) prepare(p *program.Program, placement program.Placement) *program.Trace {
	r := &run{lab: l, id: len(l.runs), program: p, grains: make([]grainState, len(p.Grains)), hasSlept: map[int]bool{}}
	r.trace = &program.Trace{
		Placement:    placement,
		Main:         &program.Execution{},
		OnActivate:   map[int]*program.Execution{},
		OnDeactivate: map[int]*program.Execution{},
		Effects:      map[program.Effect]int{},
	}

	order := rand.New(rand.NewPCG(p.Seed, 1)).Perm(silos)
	r.caller = l.cluster.Silo(order[0])

	switch placement {
	case program.SameSilo:
		order = order[:1]
	case program.OtherSilos:
		order = order[1:]
	case program.FromClient:
		r.caller = l.cluster
	}

	for _, silo := range order {
		r.homes = append(r.homes, l.homes[silo])
	}
	l.runs = append(l.runs, r)

	return r.trace
}

func (r *run) main(ctx context.Context) {
	f := &frame{run: r, caller: r.caller}
	f.executeAlone(ctx, r.trace.Main, r.program.Steps)
}

// awaitQuiet returns when all work has ended, or after timeLimit. The model reports the steps that have not returned.
func (l *Lab) awaitQuiet() {
	limit := time.Now().Add(timeLimit)
	lastChange := time.Now()

	for time.Now().Before(limit) && time.Since(lastChange) < quietPeriod {
		before := l.changes.Load()
		time.Sleep(time.Second)

		if l.changes.Load() != before || l.running.Load() > 0 {
			lastChange = time.Now()
		}
	}
}

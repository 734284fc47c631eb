package regions

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
)

// world is the state of one simulation.
type world struct {
	*linked.Network
	variables

	faults sync.WaitGroup // those that are under way
	load   sync.WaitGroup // the operations that are under way

	mu        sync.Mutex
	clusters  []*linked.Cluster // all that have ever run
	histories map[*linked.Cluster]*history
	writes    []*write
	writeOf   map[wire.ID]*write // by each of its notes
	forms     []*form
	diaryList []*diary
	tokens    []*token

	lastInDoubt time.Time // when a write last ended with an unknown outcome

	busy           map[*linked.Region]bool // a fault is about to end its cluster
	lost           map[*linked.Region]bool // it never returns
	transferFaults int                     // how many more faults may hit a transfer
}

// Simulate runs one seed with its plan, prints its history and its result, and exits.
func Simulate(t *testing.T, run plan.Run, drawn plan.Plan) {
	if !replay.Exact() {
		t.Skip("Go's own runtime stops the clock while a goroutine waits for a mutex")
	}

	replay.Test(t, run.Seed+run.Schedule<<40, func(*testing.T) {
		faulty, endFaults := context.WithCancel(context.Background())
		w := newWorld(faulty, drawn)
		w.Note("plan: %v", drawn)
		w.WatchPoints(faulty, run.Point)

		w.run(endFaults)
		w.Pass()
	})
}

func newWorld(faulty context.Context, drawn plan.Plan) *world {
	w := &world{
		variables: declare(drawn.Value("replicas")), histories: map[*linked.Cluster]*history{}, writeOf: map[wire.ID]*write{},
		busy: map[*linked.Region]bool{}, lost: map[*linked.Region]bool{},
	}

	var names []string
	for i := range drawn.Value("region-count") {
		names = append(names, string(rune('a'+i)))
	}

	w.Network = linked.New(linked.Config{
		Recorder: trace.NewRecorder(), Plan: drawn, Kinds: w.kinds(drawn.On("pins")), Names: names, Faulty: faulty,
		Created: w.beginHistory, Committed: w.follow, Answered: w.noteAnswer, Started: w.probeNewRegion,
	})

	return w
}

// longestRun is the simulated time after which a seed counts as hanging.
const longestRun = 20 * time.Minute

// run is the course of a seed: the bootstrap, workloads under faults, and the final checks.
func (w *world) run(endFaults func()) {
	time.AfterFunc(longestRun, func() { w.Fail("termination", "the seed has not ended after %v of simulated time", longestRun) })
	w.bootstrap()

	w.Note("=== workloads and faults begin")
	replay.Preempt(w.Plan.Value("preempt"), 0)
	w.PauseUpTo(w.Millis("point-ms"), 0)
	for _, p := range w.serving() {
		p.DrawLags()
	}

	loaded, endLoad := context.WithCancel(context.Background())
	w.startWorkloads(loaded)
	go w.operate()
	w.causeFaults()

	w.Note("=== faults end")
	endLoad()
	endFaults()
	w.PauseUpTo(0, 0)
	w.faults.Wait()
	w.load.Wait()
	time.Sleep(time.Until(w.lastInDoubt.Add(requestTimeout))) // Such a write may still be on its way to the ledger.

	w.checkRecovery()
}

// bootstrap starts the first regions. It usually waits until they are ready.
func (w *world) bootstrap() {
	regions := w.Regions()
	if w.Plan.On("late-start") {
		regions = regions[:len(regions)-1]
	}

	for _, r := range regions {
		r.Bootstrap(w.drawSilos())
	}
	if model.OneIn(8) {
		return
	}

	w.eventually("links", func(context.Context) error {
		for _, c := range w.current() {
			err := checkReady(c)
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// drawSilos returns the size of a new cluster. Most of the cost of a seed is in its silos, so many clusters have only one.
func (w *world) drawSilos() int {
	most := w.Plan.Value("region-silos")

	return model.Pick(1, most, 1+rand.IntN(most))
}

// current returns the living clusters that the addresses of the regions lead to.
func (w *world) current() (all []*linked.Cluster) {
	for _, r := range w.Regions() {
		if c := r.Cluster(); c != nil && c.Alive() {
			all = append(all, c)
		}
	}

	return all
}

// serving returns the processes that serve, also in a cluster that another has replaced.
func (w *world) serving() (all []*linked.Process) {
	w.mu.Lock()
	clusters := slices.Clip(w.clusters)
	w.mu.Unlock()

	for _, c := range clusters {
		all = append(all, c.Serving()...)
	}

	return all
}

package engine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
)

// world is the state of one simulation.
type world struct {
	*trace.Recorder
	plan       plan.Plan
	kinds      map[string]wire.Kind
	membership *membership
	ledger     *ledger
	stock      stock

	faulty  context.Context // ends when no more faults are to begin, and lags end
	healing context.Context // ends when the machines that are down must return
	changes sync.WaitGroup  // the faults that are under way
	healed  model.Signal    // a partition has ended

	// disturbed says that a silo has crashed, was cut off, or has stopped without a handover.
	disturbed   atomic.Bool
	partitioned atomic.Bool
	partitions  atomic.Int64 // counts the beginnings and ends of partitions

	mu           sync.Mutex
	machines     []*machine
	acknowledged []*write
	lost         *machine                  // the one machine whose disk is lost, or nil
	heirs        map[crdt.Actor]crdt.Actor // of the stores that were removed after a handover
}

// Simulate runs one seed with its plan, prints its history and its result, and exits.
func Simulate(t *testing.T, run plan.Run, drawn plan.Plan) {
	if !replay.Exact() { // Go's own runtime stops the clock while a goroutine waits for a mutex, so no disk or point can take time.
		drawn["sync-us"] = 0
		drawn["point-ms"] = 0
	}

	replay.Test(t, run.Seed+run.Schedule<<40, func(*testing.T) {
		w := &world{Recorder: trace.NewRecorder(), plan: drawn, kinds: kinds(), heirs: map[crdt.Actor]crdt.Actor{}}
		w.Note("plan: %v", drawn)
		w.run(run.Point)
		w.Pass()
	})
}

// longestRun is the simulated time after which a seed counts as hanging.
const longestRun = 5 * time.Minute

// run is the course of a seed: the bootstrap, workloads under faults, and the final checks.
func (w *world) run(favouredPoint string) {
	time.AfterFunc(longestRun, func() { w.Fail("termination", "the seed has not ended after %v of simulated time", longestRun) })

	var endFaults, startHealing context.CancelFunc
	w.faulty, endFaults = context.WithCancel(context.Background())
	w.healing, startHealing = context.WithCancel(context.Background())
	w.WatchPoints(w.faulty, favouredPoint)
	w.bootstrap()

	w.Note("=== workloads and faults begin")
	replay.Preempt(w.plan.Value("preempt"), 0)
	w.PauseUpTo(w.millis("point-ms"), 0)
	for _, p := range w.serving() {
		p.drawLags()
	}

	loaded, endLoad := context.WithCancel(context.Background())
	load := w.startWorkloads(loaded)
	w.causeFaults()
	w.changes.Wait()
	time.Sleep(model.UpTo(w.millis("view-lag-ms")) + 300*time.Millisecond)

	w.Note("=== faults end")
	endLoad()
	endFaults()
	w.PauseUpTo(0, 0)
	load.Wait()
	w.checkSubstitutes()

	w.Note("=== the machines that have data return")
	startHealing()
	w.checkRecovery()
}

// bootstrap starts the initial members, and waits until all have applied the first mark.
func (w *world) bootstrap() {
	var initialMembers []view.Member
	for i := range w.plan.Value("silos") {
		m := w.addMachine()
		member := m.member(1)
		member.State = view.Active
		member.Voter = i < w.wantedVoters()
		member.Since = 1
		initialMembers = append(initialMembers, member)
	}

	w.membership = newMembership(w, initialMembers)
	w.ledger = newLedger(w, initialMembers)
	for _, m := range w.allMachines() {
		go m.supervise()
	}
	go w.govern()

	unmarked := func(p *process) bool { return p.host.Mark() == 0 }
	for len(w.serving()) < len(initialMembers) || slices.ContainsFunc(w.serving(), unmarked) {
		time.Sleep(20 * time.Millisecond)
	}
}

func (w *world) wantedVoters() int {
	if w.plan.Value("silos") >= 5 {
		return 5
	}

	return 3
}

func (w *world) allMachines() []*machine {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.Clip(w.machines)
}

func (w *world) machine(id view.SiloID) *machine {
	all := w.allMachines()

	return all[slices.IndexFunc(all, func(m *machine) bool { return m.id == id })]
}

// serving returns the processes that have joined, and still run. Some of them may be leaving.
func (w *world) serving() (all []*process) {
	for _, m := range w.allMachines() {
		if p := m.process.Load(); p != nil && p.joined.Load() && p.runs() {
			all = append(all, p)
		}
	}

	return all
}

// staying returns the processes that serve, and were not told to leave.
func (w *world) staying() []*process {
	return slices.DeleteFunc(w.serving(), func(p *process) bool { return p.leaving.Load() })
}

func (w *world) millis(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Millisecond
}

func (w *world) micros(setting string) time.Duration {
	return time.Duration(w.plan.Value(setting)) * time.Microsecond
}

// hold sleeps for d, or until the machines must return.
func (w *world) hold(d time.Duration) { backoff.Sleep(w.healing, d) }

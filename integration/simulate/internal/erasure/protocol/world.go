package protocol

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/replay"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/erasure/profiles"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/linked"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/plan"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/trace"
)

const (
	// faultTime is for how long faults may begin, unless the erasures end sooner.
	faultTime = 8 * time.Second
	// patience is how long anything may take, the faults included.
	patience = 2 * time.Minute
	// requestTimeout bounds one operation.
	requestTimeout = 8 * time.Second
)

// world is the state of one simulation.
type world struct {
	*linked.Network

	changes sync.WaitGroup // the faults that are under way

	mu         sync.Mutex
	events     int // counts the faults
	clusters   map[*linked.Cluster]*clusterState
	people     []*person
	principals map[string]*principal
	erasures   []*erasure
}

// clusterState is what the simulation has recorded of a cluster.
type clusterState struct {
	open    bool           // users are routed to it
	backup  *linked.Backup // the one that it was restored from, or nil
	purges  []purge
	dropped []*person // those whose random principal it has dropped
}

// Simulate runs one seed with its plan, prints its history and its result, and exits.
func Simulate(t *testing.T, run plan.Run, drawn plan.Plan) {
	if !replay.Exact() { // Go's own runtime stops the clock while a goroutine waits for a mutex, so no point can take time.
		drawn["point-ms"] = 0
	}

	replay.Test(t, run.Seed+run.Schedule<<40, func(*testing.T) {
		faulty, endFaults := context.WithCancel(context.Background())
		isOther := func(k grains.Kind) bool { return k.Name() != profiles.Posts.Name }

		w := &world{clusters: map[*linked.Cluster]*clusterState{}, principals: map[string]*principal{}}
		w.Network = linked.New(linked.Config{
			Recorder: trace.NewRecorder(), Plan: drawn, Kinds: slices.DeleteFunc(profiles.Grains(), isOther), Faulty: faulty,
			Names:   []string{"a", "b", "c"}[:min(max(drawn.Value("linked-regions"), 2), 3)],
			Created: w.noteCluster,
			Started: func(p *linked.Process) { go w.lead(p) },
		})

		w.Note("plan: %v", drawn)
		w.WatchPoints(faulty, run.Point)
		w.run(endFaults)
		w.Pass()
	})
}

// run is the course of a seed: erasures under faults, from the start of the regions, and the final checks.
func (w *world) run(endFaults func()) {
	time.AfterFunc(5*patience, func() { w.Fail("termination", "the seed has not ended after %v of simulated time", 5*patience) })
	time.AfterFunc(faultTime, endFaults)
	w.PauseUpTo(w.Millis("point-ms"), 0)

	var erased []*person
	for range 2 * w.Plan.Value("erased-people") {
		erased = append(erased, w.newPerson())
	}
	bystander := w.newPerson()

	var lives, others sync.WaitGroup
	w.startInitialRegions()
	others.Go(w.changeTopology)
	others.Go(bystander.standBy)
	for _, p := range erased {
		lives.Go(p.live)
	}

	lives.Wait()
	endFaults()
	w.PauseUpTo(0, 0)
	others.Wait()
	w.changes.Wait()

	w.Note("=== faults end")
	w.checkRecovery()
}

// noteCluster records a new cluster. A restored one inherits the purges that came before its backup.
func (w *world) noteCluster(c *linked.Cluster, from *linked.Backup) {
	w.mu.Lock()
	defer w.mu.Unlock()

	state := &clusterState{backup: from}
	w.clusters[c] = state
	if from == nil {
		return
	}

	for _, earlier := range w.clusters[from.Of].purges {
		if earlier.after <= from.Position {
			state.purges = append(state.purges, purge{earlier.erasures, c.Ledger().Pos()})
		}
	}
}

// liveClusters returns the cluster of each region that has one.
func (w *world) liveClusters() (all []*linked.Cluster) {
	for _, r := range w.Regions() {
		if c := r.Cluster(); c != nil && c.Alive() {
			all = append(all, c)
		}
	}

	return all
}

// openClusters returns those to which users are routed.
func (w *world) openClusters() []*linked.Cluster {
	w.mu.Lock()
	defer w.mu.Unlock()

	return slices.DeleteFunc(w.liveClusters(), func(c *linked.Cluster) bool { return !w.clusters[c].open })
}

var errCallerEnded = errors.New("the caller's process has ended")

// atAnySilo runs an operation at a silo of a cluster. Its outcome is unknown if the process ends meanwhile.
func atAnySilo(c *linked.Cluster, operation func(context.Context, *linked.Process) error) error {
	serving := c.Serving()
	if len(serving) == 0 {
		return fmt.Errorf("no silo of %s serves", c.ID)
	}

	return at(model.Pick(serving...), operation)
}

func at(p *linked.Process, operation func(context.Context, *linked.Process) error) error {
	ctx, cancel := context.WithTimeout(p.Context(), requestTimeout)
	defer cancel()

	err := operation(ctx, p)
	if !p.Runs() {
		return errCallerEnded
	}

	return err
}

// eventually repeats a check until it succeeds. The checker fails if that takes too long.
func (w *world) eventually(checker string, check func() error) {
	for began := time.Now(); ; time.Sleep(100*time.Millisecond + time.Since(began)/8) {
		isLast := time.Since(began) > patience

		err := check()
		if err == nil {
			return
		}
		if isLast {
			w.Fail(checker, "after %v: %v", time.Since(began), err)
		}
	}
}

// countOutcome counts an operation for the summary of a search.
func (w *world) countOutcome(operation string, err error, refusals ...error) {
	outcome := "unknown"
	if err == nil {
		outcome = "succeeded"
	} else if slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) }) {
		outcome = "failed"
	}

	w.Count(operation + plan.OutcomeSeparator + outcome)
}

// hold sleeps for a random time up to longest. It returns false if the faults end first.
func (w *world) hold(longest time.Duration) bool { return backoff.Sleep(w.Faulty, model.UpTo(longest)) }

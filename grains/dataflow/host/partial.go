package host

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file decides whether a source is complete or partial. An ingress (the running instance of a source) that starts while all
// replicas of some variables may be down starts with the other variables, and marks its frontier as partial. It becomes complete
// when the rest has arrived (watchCompletion). Ordinary readers may read a partial view. Processes may not (UseWhole), because they
// would persist results in which the missing elements count as removed.
//
// reachable decides from the membership alone. Variables are placed on the silos that view.Table.Keepers returns: those that are
// active or leaving, and those that are still Raft voters. A silo that dies drops out of this list when it loses its vote. Its
// variables then get other replicas, which may lack its data. reachable therefore counts such a former replica as down for as
// long as it may rejoin.

// deadSilos tracks the silos that this silo has seen active, and that then died without leaving gracefully. They have not handed
// over their variables.
type deadSilos struct {
	mu        sync.Mutex
	number    uint64               // the number of the last membership that observe has processed
	wasActive map[view.SiloID]bool // the silo was seen active, and has not begun to leave since
}

func (l *deadSilos) observe(v *view.Table) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if v == nil || v.Number <= l.number {
		return
	}

	seenActive := map[view.SiloID]bool{}
	for _, m := range v.Members {
		seenActive[m.ID] = m.State == view.Active || m.State != view.Leaving && l.wasActive[m.ID]
	}

	l.number = v.Number
	l.wasActive = seenActive
}

// has reports whether a silo that is not currently active has died without leaving gracefully.
func (l *deadSilos) has(silo view.SiloID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.wasActive[silo]
}

// crashed reports whether a member has ended without handing its variables over, perhaps before this silo started.
func (h *Host) crashed(m view.Member) bool {
	return h.deadSilos.has(m.ID) || !m.Alive() && h.config.HasData != nil && h.config.HasData(m)
}

// mayReturn reports whether a member's data directory still belongs to the cluster.
func (h *Host) mayReturn(m view.Member) bool {
	return h.config.Stores == nil || slices.Contains(h.config.Stores(), string(m.ID))
}

// reachable reports whether each variable of a kind certainly has a live replica. unanswered is a number of additional silos to
// count as down, because they have not answered.
func (h *Host) reachable(kind string, unanswered int) bool {
	v := h.config.Views.Current()
	k := h.kinds[kind].Variable()

	// Without a membership nothing is known. A kind that is not a variable has no replicas to miss.
	if v == nil || k == nil {
		return v != nil
	}

	copies := cmp.Or(k.Replicas, view.DefaultReplicas)
	replicas := v.Keepers()
	if !k.Family {
		replicas = v.Replicas(wire.NewID(kind, ""), k.Replicas)
	}

	var down []view.SiloID
	for _, m := range replicas {
		if !m.Alive() {
			down = append(down, m.ID)
		}
	}

	if len(down) == len(replicas) {
		return false
	}

	for _, m := range v.Members {
		// A silo that is down, or is still joining, is not a replica once it has lost its vote.
		wasReplica := !m.Keeps() && (k.Family || v.WouldBeReplica(wire.NewID(kind, ""), k.Replicas, m.ID))
		// A silo that has left gracefully has handed over its variables, unless it was the only replica.
		if wasReplica && (copies == 1 || h.crashed(m)) && h.mayReturn(m) {
			down = append(down, m.ID)
		}
	}

	// copies is the number of replicas of each variable. A negative number means all silos, of which at least one is up.
	// MostReplicas returns the maximum number of replicas of one variable that can be on the silos that are down.
	return copies < 0 || v.MostReplicas(copies, down)+unanswered < copies
}

func unreachableError(kind string) error {
	return fmt.Errorf("variables of %s are unreachable: start the silos that are down, or remove them", kind)
}

func (r variableOrigin) fetchMissing(ctx context.Context) bool {
	if r.instanceID.local { // a local instance substitutes for a primary instance that is cut off
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, r.host.timing.request)
	defer cancel()

	return r.host.reachable(r.node.Source, r.host.variables.Gather(ctx, r.node.Source, r.has))
}

func (r variableOrigin) awaitComplete(ctx context.Context) bool {
	arrived := func(missing map[string]struct{}) bool {
		r.host.variables.Names(r.node.Source, func(id wire.ID) { delete(missing, id.Key()) })
		return len(missing) == 0 && r.fetchMissing(ctx)
	}

	for backoff.Sleep(ctx, r.host.timing.heartbeat) {
		r.host.config.Views.Lull.Await(ctx.Done()) // blocks while a test skips idle time
		if !r.host.reachable(r.node.Source, 0) {
			continue
		}

		// Check the same list a second time, because in a growing family a new list always contains keys that are still in
		// transit.
		missing, complete := r.expectedKeys(ctx)
		if complete && arrived(missing) || backoff.Sleep(ctx, r.host.timing.inactivityTimeout) && complete && arrived(missing) {
			return true
		}
	}

	return false
}

// watchCompletion returns a channel that receives one value when all the data of a source is on this silo.
func (s *operatorInstance) watchCompletion(ctx context.Context, dataOrigin origin) chan struct{} {
	s.host.log.Warn("a source starts without variables that may be unreachable: its views lack them, and processes that read those views wait",
		"source", s.node.Name)
	completed := make(chan struct{}, 1)
	s.host.tasks.TryGo(func() {
		if dataOrigin.awaitComplete(ctx) {
			completed <- struct{}{}
		}
	})

	return completed
}

// UseWhole is like Use, but for a process. It fails if the copy is partial, which means that it may lack unreachable data, or if
// it may have gone back to older data since its last refresh (refresh.go).
func (f *outputCopy) UseWhole(use func(materialized any)) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	partialSource := ""
	for source, entry := range f.frontier {
		if entry.Partial {
			partialSource = max(partialSource, parseInstanceID(source).node) // a deterministic choice keeps the log message stable
		}
	}

	if partialSource != "" {
		return fmt.Errorf("view %s: %w", f.node, unreachableError(partialSource))
	}
	if !f.fresh.valid && !faults.Is(faults.ProcessViews) {
		return fmt.Errorf("view %s: %w", f.node, errRestarted)
	}

	use(f.copy.Typed())
	return nil
}

// ReadsWhole is a marker method that makes views call UseWhole, which rejects partial outputs.
func (*runEngine) ReadsWhole() {}

// ReadsWhole is a marker method that makes views call UseWhole, which rejects partial outputs.
func (*sharedValueEngine) ReadsWhole() {}

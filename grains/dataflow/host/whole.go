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

// This file decides whether a source is whole or partial. An ingress that starts while all replicas of some variables may be
// down starts with the other variables, and marks its frontier as partial. It becomes whole when the rest has arrived
// (completion). Ordinary readers may read a partial view. Processes may not (UseWhole), because they would store that the
// missing elements are gone.
//
// reachable judges from the membership alone. The keepers are the silos that variables are placed on: those that are active
// or leaving, and those that still vote. A silo that dies ceases to be a keeper when it loses its vote. Its variables then
// get other replicas, which may lack what it had. So reachable counts such a former replica as down for as long as it may
// return.

// deadSilos knows which silos this silo has seen serve, and then die without leaving. Those have not handed their variables
// over.
type deadSilos struct {
	mu     sync.Mutex
	number uint64               // of the last membership that see has taken
	served map[view.SiloID]bool // it was seen active, and has not begun to leave since
}

func (l *deadSilos) see(v *view.Table) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if v == nil || v.Number <= l.number {
		return
	}

	served := map[view.SiloID]bool{}
	for _, m := range v.Members {
		served[m.ID] = m.State == view.Active || m.State != view.Leaving && l.served[m.ID]
	}

	l.number = v.Number
	l.served = served
}

// has says whether a silo that does not serve now has died without leaving.
func (l *deadSilos) has(silo view.SiloID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.served[silo]
}

// crashed says whether a member has ended without handing its variables over, perhaps before this silo started.
func (h *Host) crashed(m view.Member) bool {
	return h.deadSilos.has(m.ID) || !m.Alive() && h.config.HasData != nil && h.config.HasData(m)
}

// mayReturn says whether a member's data directory still belongs to the cluster.
func (h *Host) mayReturn(m view.Member) bool {
	return h.config.Stores == nil || slices.Contains(h.config.Stores(), string(m.ID))
}

// reachable says whether each variable of a kind surely has a replica that is up. unheard is a number of further silos to
// count as down, because they have not answered.
func (h *Host) reachable(kind string, unheard int) bool {
	v := h.config.Views.Current()
	k := h.kinds[kind].Variable()

	// Without a membership nothing is known. A kind that is no variable has no replicas to miss.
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
		// A silo that is down, or still joins, is no replica once it has lost its vote.
		former := !m.Keeps() && (k.Family || v.WouldBeReplica(wire.NewID(kind, ""), k.Replicas, m.ID))
		// One that has left has handed over, unless it was the only replica.
		if former && (copies == 1 || h.crashed(m)) && h.mayReturn(m) {
			down = append(down, m.ID)
		}
	}

	// A negative number of copies stands for all silos, of which one is up. MostReplicas is the most replicas of one
	// variable that can be on the silos that are down.
	return copies < 0 || v.MostReplicas(copies, down)+unheard < copies
}

func outOfReach(kind string) error {
	return fmt.Errorf("variables of %s are out of reach: start the silos that are down, or remove them", kind)
}

func (r variableOrigin) gathered(ctx context.Context) bool {
	if r.site.local { // it stands in for one that is cut off
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, r.host.timing.request)
	defer cancel()

	return r.host.reachable(r.node.Source, r.host.variables.Gather(ctx, r.node.Source, r.has))
}

func (r variableOrigin) awaitWhole(ctx context.Context) bool {
	arrived := func(late map[string]struct{}) bool {
		r.host.variables.Names(r.node.Source, func(id wire.ID) { delete(late, id.Key()) })
		return len(late) == 0 && r.gathered(ctx)
	}

	for backoff.Sleep(ctx, r.host.timing.beat) {
		r.host.config.Views.Lull.Await(ctx.Done())
		if !r.host.reachable(r.node.Source, 0) {
			continue
		}

		// A second look at the same list: in a family that grows, a new one always has keys that are on their way.
		late, all := r.awaited(ctx)
		if all && arrived(late) || backoff.Sleep(ctx, r.host.timing.silence) && all && arrived(late) {
			return true
		}
	}

	return false
}

// completion returns a channel that gets one value, when all of a source is on this silo.
func (s *operatorInstance) completion(ctx context.Context, from origin) chan struct{} {
	s.host.log.Warn("a source begins without variables that may be out of reach: its views lack them, and processes that read those wait",
		"source", s.node.Name)
	completed := make(chan struct{}, 1)
	s.host.work.TryGo(func() {
		if from.awaitWhole(ctx) {
			completed <- struct{}{}
		}
	})

	return completed
}

// UseWhole is Use for a process. It fails if the copy may lack what is out of reach, or has gone back since its last refresh.
func (f *outputCopy) UseWhole(use func(materialized any)) error {
	f.mu.RLock()
	defer f.mu.RUnlock()

	lacking := ""
	for source, at := range f.frontier {
		if at.Partial {
			lacking = max(lacking, siteOf(source).node) // the same each time, for the log
		}
	}

	if lacking != "" {
		return fmt.Errorf("view %s: %w", f.node, outOfReach(lacking))
	}
	if !f.fresh.valid && !faults.Is(faults.ProcessViews) {
		return fmt.Errorf("view %s: %w", f.node, errRestarted)
	}

	use(f.copy.Typed())
	return nil
}

// ReadsWhole makes views use UseWhole.
func (*turn) ReadsWhole() {}

// ReadsWhole makes views use UseWhole.
func (*sharedTurn) ReadsWhole() {}

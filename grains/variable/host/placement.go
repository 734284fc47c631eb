package host

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// placement says which silos keep which variables, as far as this silo knows: by the view, and by what silos follow. It is
// immutable. The placer makes a new one for each change.
type placement struct {
	self    view.SiloID
	view    *view.Table               // nil before the first
	since   uint64                    // the number of the first view that had the present keepers
	epochs  []epoch                   // the earlier sets of keepers, oldest first; for sessions
	follows following                 // what this silo follows
	theirs  map[view.SiloID]following // what the other silos follow

	// consecutiveFrom is the number of the view since which this process has skipped none. See skipped.go.
	consecutiveFrom uint64

	keeperChanges []*keeperChange // with which this silo has yet to catch up: see newcomer.go
	formerViews   []formerView    // oldest first
	stages        stages          // for the marks of the ledger: see marks.go
	history       *history        // for levels; ahead of view while the membership log is replayed
}

// inEpoch says whether e is the present epoch of the history.
func (p *placement) inEpoch(e epoch) bool { return p.history.present().first == e.first }

// placementPointer has the present placement. Any goroutine loads it, and only the placer stores it.
type placementPointer struct{ atomic.Pointer[placement] }

// formerView is a view that was replaced by one with other keepers.
type formerView struct {
	view *view.Table
	end  time.Time
}

// formerViewTime is how long a formerView counts. The ledger and the membership have separate logs, and a silo's ledger may
// lag by that much.
const formerViewTime = time.Minute

// formerViewsAt returns the former views for a placement that replaces p now.
func (p *placement) formerViewsAt(now time.Time) []formerView {
	all := slices.Clone(p.formerViews)
	if p.view != nil {
		all = append(all, formerView{onlyKeepers(p.view), now})
	}
	return slices.DeleteFunc(all, func(f formerView) bool { return now.Sub(f.end) > formerViewTime })
}

// heldLately says whether this silo was a replica of a variable within formerViewTime. It then still keeps the ledger's
// deltas for the variable: the present replicas may have left a delta out, because they applied its entry before they became
// replicas.
func (p *placement) heldLately(k *wire.VariableKind, id wire.ID) bool {
	return slices.ContainsFunc(p.formerViews, func(f formerView) bool {
		return time.Since(f.end) <= formerViewTime && isReplica(f.view, k, id, p.self)
	})
}

// standsBy says whether this silo must keep the ledger's deltas for a variable of which it is no replica, because no replica
// is active. The replicas may never apply them: they are leaving or down, or a new cluster has none yet. The first active silo
// in the variable's order keeps them then, or every silo if none is active.
func (p *placement) standsBy(id wire.ID) bool {
	isActive := func(m view.Member) bool { return m.State == view.Active }
	if !slices.ContainsFunc(p.view.Members, isActive) {
		return true
	}
	if !slices.ContainsFunc(p.view.Members, func(m view.Member) bool { return m.Keeps() && !isActive(m) }) {
		return false // the usual case, which needs no sorting
	}
	all := p.view.Replicas(id, wire.Everywhere)
	return all[slices.IndexFunc(all, isActive)].ID == p.self
}

// holds says whether a variable is kept on this silo. Before the first view it may be.
func (p *placement) holds(k *wire.VariableKind, id wire.ID) bool {
	return p.view == nil || isReplica(p.view, k, id, p.self) || p.isFollowing(p.self, id)
}

// sharing says whether another silo keeps a variable, or follows it.
func (p *placement) sharing(silo view.SiloID, k *wire.VariableKind, id wire.ID) bool {
	return isReplica(p.view, k, id, silo) || p.isFollowing(silo, id)
}

// takes says whether this silo logs what others send of a variable: it keeps the variable, or is catching up with it.
func (p *placement) takes(k *wire.VariableKind, id wire.ID) bool {
	return p.holds(k, id) || slices.ContainsFunc(p.keeperChanges, func(kc *keeperChange) bool { return isReplica(kc.to, k, id, p.self) })
}

// keepsAll says whether a silo is a replica of all variables of a kind, as all other keepers are. Following the kind then
// changes nothing for it.
func (p *placement) keepsAll(silo view.SiloID, k *wire.VariableKind, kind string) bool {
	m, _ := memberOf(p.view, silo)
	return m.Keeps() && len(p.view.Replicas(wire.NewID(kind, ""), k.Replicas)) == len(p.view.Keepers())
}

// onAll says whether every silo is a replica of the variables of a kind. Any majority of the ledger then includes one.
func (p *placement) onAll(k *wire.VariableKind) bool {
	// A kind's Replicas is 0 for the default, and negative for all silos.
	replicas := cmp.Or(k.Replicas, view.DefaultReplicas)
	own, known := memberOf(p.view, p.self)
	return known && own.State == view.Active && (replicas < 0 || replicas >= p.silos())
}

// silos counts those that live or vote. The membership also remembers silos that were replaced long ago.
func (p *placement) silos() (n int) {
	for i := range p.view.Members {
		if m := &p.view.Members[i]; m.Alive() || m.Voter {
			n++
		}
	}
	return n
}

// keptEverywhere says whether this silo keeps all variables of a kind, as every other does. After onAll any variable gives
// the same answer, so it asks about the zero id.
func (p *placement) keptEverywhere(k *wire.VariableKind) bool {
	return k != nil && k.Lattice != nil && p.onAll(k) && isReplica(p.view, k, wire.ID{}, p.self)
}

// isReplica says whether silo s is among the silos that the view keeps the variable on.
func isReplica(v *view.Table, k *wire.VariableKind, id wire.ID, s view.SiloID) bool {
	return v != nil && v.IsReplica(id, k.Replicas, s)
}

// nearestFirst returns the replicas of a variable: those in a zone, and then the others. Each part has the view's order, so all
// callers of one zone ask the same replica first.
func nearestFirst(v *view.Table, k *wire.VariableKind, id wire.ID, zone string) []view.Member {
	all := v.Replicas(id, k.Replicas)
	if zone == "" {
		return all
	}
	distance := func(m view.Member) int {
		if m.Zone() == zone {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(all, func(a, b view.Member) int { return distance(a) - distance(b) })
	return all
}

func memberOf(t *view.Table, id view.SiloID) (view.Member, bool) {
	if t == nil {
		return view.Member{}, false
	}
	return t.Member(id)
}

func up(t *view.Table, id view.SiloID) bool {
	m, ok := memberOf(t, id)
	return ok && m.Alive()
}

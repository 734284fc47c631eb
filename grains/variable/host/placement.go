package host

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// placement describes which silos keep which variables, as far as this silo knows from the view and from the extra copies that silos
// follow (follow.go). It is immutable. The placer creates a new placement for each change.
type placement struct {
	self        view.SiloID
	view        *view.Table               // nil before the first view
	since       uint64                    // the number of the first view that had the current storage silos (see doc.go)
	epochs      []epoch                   // the earlier sets of storage silos, oldest first; for sessions
	follows     following                 // what this silo follows
	peerFollows map[view.SiloID]following // what the other silos follow

	// consecutiveFrom is the number of the view since which this host has not skipped any view. See catchup_skipped_views.go.
	consecutiveFrom uint64

	placementChanges []*placementChange // the changes with which this silo has yet to catch up: see catchup_new_replica.go
	replacedViews    []replacedView     // oldest first
	subEpochs        subEpochs          // for deciding which deltas of the ledger to keep: see ledger_marks.go
	history          *history           // the earlier storage silos that levels still need; ahead of view while the membership log is replayed
}

// inEpoch reports whether e is the current epoch of the history.
func (p *placement) inEpoch(e epoch) bool { return p.history.current().first == e.first }

// placementPointer holds the current placement. Any goroutine may load it, but only the placer stores it.
type placementPointer struct{ atomic.Pointer[placement] }

// replacedView is a view that was replaced by one with different storage silos.
type replacedView struct {
	view *view.Table
	end  time.Time
}

// replacedViewTTL is how long a replacedView is taken into account. The ledger and the membership have separate logs, and a silo's
// ledger may lag by that much.
const replacedViewTTL = time.Minute

// replacedViewsAt returns the replaced views for a placement that replaces p now.
func (p *placement) replacedViewsAt(now time.Time) []replacedView {
	all := slices.Clone(p.replacedViews)
	if p.view != nil {
		all = append(all, replacedView{onlyStorageSilos(p.view), now})
	}
	return slices.DeleteFunc(all, func(f replacedView) bool { return now.Sub(f.end) > replacedViewTTL })
}

// heldRecently reports whether this silo was a replica of a variable within replacedViewTTL. If so, it still keeps the ledger's
// deltas for the variable, because the current replicas may have omitted a delta whose entry they applied before they became
// replicas.
func (p *placement) heldRecently(k *wire.VariableKind, id wire.ID) bool {
	return slices.ContainsFunc(p.replacedViews, func(f replacedView) bool {
		return time.Since(f.end) <= replacedViewTTL && isReplica(f.view, k, id, p.self)
	})
}

// isStandby reports whether this silo must keep the ledger's deltas for a variable of which it is not a replica, because no
// replica is active. The replicas may never apply the deltas, because they are leaving or down, or because a new cluster has none
// yet. The first active silo in the variable's ranking (the order in which silos are chosen as replicas) then keeps them, or every
// silo if none is active.
func (p *placement) isStandby(id wire.ID) bool {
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

// holds reports whether this silo is a replica or a follower of a variable. Before the first view, it is assumed to hold all.
func (p *placement) holds(k *wire.VariableKind, id wire.ID) bool {
	return p.view == nil || isReplica(p.view, k, id, p.self) || p.isFollowing(p.self, id)
}

// isHeldBy reports whether another silo is a replica or a follower of a variable.
func (p *placement) isHeldBy(silo view.SiloID, k *wire.VariableKind, id wire.ID) bool {
	return isReplica(p.view, k, id, silo) || p.isFollowing(silo, id)
}

// accepts reports whether this silo logs the deltas of a variable that other silos send, because it holds the variable or is
// catching up with it.
func (p *placement) accepts(k *wire.VariableKind, id wire.ID) bool {
	return p.holds(k, id) || slices.ContainsFunc(p.placementChanges, func(pc *placementChange) bool { return isReplica(pc.to, k, id, p.self) })
}

// isReplicaOfAll reports whether a silo is a replica of all variables of a kind, as all other storage silos (Keepers) are. Following
// the kind then changes nothing for it.
func (p *placement) isReplicaOfAll(silo view.SiloID, k *wire.VariableKind, kind string) bool {
	m, _ := memberOf(p.view, silo)
	return m.Keeps() && len(p.view.Replicas(wire.NewID(kind, ""), k.Replicas)) == len(p.view.Keepers())
}

// isOnAllSilos reports whether every silo is a replica of the variables of a kind. Any majority of the ledger then includes a
// replica.
func (p *placement) isOnAllSilos(k *wire.VariableKind) bool {
	// A kind's Replicas is 0 for the default, and negative for all silos.
	replicas := cmp.Or(k.Replicas, view.DefaultReplicas)
	own, known := memberOf(p.view, p.self)
	return known && own.State == view.Active && (replicas < 0 || replicas >= p.countSilos())
}

// countSilos counts the members that are up or vote. The membership also lists silos that were replaced long ago.
func (p *placement) countSilos() (n int) {
	for i := range p.view.Members {
		if m := &p.view.Members[i]; m.Alive() || m.Voter {
			n++
		}
	}

	return n
}

// isStoredEverywhere reports whether this silo keeps all variables of a kind, as every other silo does. If isOnAllSilos holds, all
// variables have the same replicas, so it checks the zero id.
func (p *placement) isStoredEverywhere(k *wire.VariableKind) bool {
	return k != nil && k.Lattice != nil && p.isOnAllSilos(k) && isReplica(p.view, k, wire.ID{}, p.self)
}

// isReplica reports whether silo s is among the silos that the view keeps the variable on.
func isReplica(v *view.Table, k *wire.VariableKind, id wire.ID, s view.SiloID) bool {
	return v != nil && v.IsReplica(id, k.Replicas, s)
}

// nearestFirst returns the replicas of a variable, with those in the given zone first. Both groups keep the view's order, so all
// callers in one zone ask the same replica first.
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

func isUp(t *view.Table, id view.SiloID) bool {
	m, ok := memberOf(t, id)
	return ok && m.Alive()
}

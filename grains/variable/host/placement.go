package host

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// placing is what decides who holds what. It is immutable.
type placing struct {
	self    view.SiloID
	view    *view.Table // nil before the first
	since   uint64      // the number of the first view with its keepers
	epochs  []epoch     // before that, oldest first
	follows following   // by this silo
	theirs  map[view.SiloID]following

	arrivals []*arrival // what this silo may be a new replica by: see newcomer.go
	former   []former   // oldest first
}

type placingPointer struct{ atomic.Pointer[placing] }

// former is a view that another took the place of, by which variables were kept on others.
type former struct {
	view *view.Table
	end  time.Time
}

// formerTime is how much later than its views a silo may be with the ledger, whose log is another one.
const formerTime = time.Minute

// replaced returns the former views as of a newer one.
func (p *placing) replaced(now time.Time) []former {
	all := slices.Clone(p.former)
	if p.view != nil {
		all = append(all, former{p.view, now})
	}
	return slices.DeleteFunc(all, func(f former) bool { return now.Sub(f.end) > formerTime })
}

// held says whether this silo was a replica of a variable a moment ago. The replicas of now may have applied what a
// block did to it before they were any, and left it out.
func (p *placing) held(k *wire.VariableKind, id wire.ID) bool {
	return slices.ContainsFunc(p.former, func(f former) bool {
		return time.Since(f.end) <= formerTime && isReplica(f.view, k, id, p.self)
	})
}

// holds says whether a variable is kept on this silo. Before the first view it may be.
func (p *placing) holds(k *wire.VariableKind, id wire.ID) bool {
	return p.view == nil || isReplica(p.view, k, id, p.self) || p.follow(p.self, id)
}

// sharing says whether another silo keeps a variable, or follows it.
func (p *placing) sharing(silo view.SiloID, k *wire.VariableKind, id wire.ID) bool {
	return isReplica(p.view, k, id, silo) || p.follow(silo, id)
}

// takes says whether this silo logs what others bring of a variable: it keeps it, or is to hear of it by an arrival.
func (p *placing) takes(k *wire.VariableKind, id wire.ID) bool {
	return p.holds(k, id) || slices.ContainsFunc(p.arrivals, func(a *arrival) bool { return isReplica(a.to, k, id, p.self) })
}

// everyone says whether a silo is a replica of all variables of a kind, as all others are: then it shares no more when it
// follows the kind.
func (p *placing) everyone(silo view.SiloID, k *wire.VariableKind, kind string) bool {
	m, _ := memberOf(p.view, silo)
	return m.Keeps() && len(p.view.Replicas(wire.NewID(kind, ""), k.Replicas)) == len(p.view.Keepers())
}

// onAll says whether every silo is a replica of the variables of a kind. Any majority of the ledger then includes one.
func (p *placing) onAll(k *wire.VariableKind) bool {
	replicas := cmp.Or(k.Replicas, view.DefaultReplicas)
	own, known := memberOf(p.view, p.self)
	return known && own.State == view.Active && (replicas < 0 || replicas >= p.silos())
}

// silos counts those that live or vote. The membership also remembers silos that were replaced long ago.
func (p *placing) silos() (n int) {
	for i := range p.view.Members {
		if m := &p.view.Members[i]; m.Alive() || m.Voter {
			n++
		}
	}
	return n
}

// common says whether this silo keeps all variables of a kind, as every other does.
func (p *placing) common(k *wire.VariableKind) bool {
	return k != nil && k.Lattice != nil && p.onAll(k) && isReplica(p.view, k, wire.ID{}, p.self)
}

// isReplica says whether silo s is among the silos that the view keeps the variable on.
func isReplica(v *view.Table, k *wire.VariableKind, id wire.ID, s view.SiloID) bool {
	return v != nil && v.IsReplica(id, k.Replicas, s)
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

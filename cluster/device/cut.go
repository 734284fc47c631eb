package device

import (
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A group that the silos have applied comes back as deltas of single variables. To show it whole, a device keeps its bases at one
// cut of the ledger: they have all groups up to there, with all that the ledger has applied before, and nothing of a later group.
//
// While the silo is at a later cut, what it sends of grouped kinds stays staged. The bases move there in one step, and so in one
// write, when all of them can. Bases of other kinds may go ahead, because no group is in them. For peers see cut_peers.go.

// Cut says that all which a silo or a peer has sent so far is of one position of the ledger, as far as groups are concerned. That
// leaves out what the silo has called stale, has only named, or has not finished sending.
type Cut struct {
	Position uint64 `pb:"1"`
	// Grouped are the kinds that groups change. A silo leaves them out if they are those of its last Cut.
	Grouped Kinds `pb:"2"`
	// Ranges are the receiver's prefixes of which a peer has sent all keys that hold something, each as in the key of its record.
	Ranges []string `pb:"3,limit=MaxPrefixes"`
	// Reach is the last group that friends have brought to a peer's bases. Groups after Position are whole only within what it holds.
	Reach uint64 `pb:"4"`
}

// Kinds is a set of kinds of variables, each between two zero bytes. That of a cluster only grows at its end.
type Kinds string

// Has says whether the kind of a variable or a prefix is in the set.
func (k Kinds) Has(id wire.ID) bool {
	return k != "" && strings.Contains(string(k), "\x00"+id.Kind()+"\x00")
}

// With returns the set with one more kind.
func (k Kinds) With(kind string) Kinds {
	if k.Has(wire.NewID(kind, "")) {
		return k
	}
	return k + Kinds("\x00"+kind+"\x00")
}

func (m *Machine) noteGrouped(kinds Kinds) {
	if len(kinds) > len(m.meta.grouped) {
		m.meta.grouped = kinds
		m.storeMeta()
		m.tellKeys() // more of them matter now
	}
}

// lastGroup returns the position after which no base has a group. A first copy must have come as far.
func (m *Machine) lastGroup() uint64 { return max(m.meta.cut, m.meta.reach) }

func (m *Machine) noteReach(group uint64) {
	if group > m.lastGroup() {
		m.meta.reach = group
		m.storeMeta()
	}
}

// behind says that the silo is at a later cut than the bases.
func (m *Machine) behind() bool { return m.silo != nil && m.silo.cut > m.meta.cut }

// served says that there is a silo, and that nothing is known to keep the bases from following it.
func (m *Machine) served() bool { return m.silo != nil && m.silo.stalled == "" && len(m.waiting) == 0 }

// unsettled says that a silo has sent something of a variable which it does not show yet.
func (v *variable) unsettled() bool {
	return len(v.early)+len(v.staged) > 0 || !v.complete && !isEmpty(v)
}

func isEmpty(v *variable) bool { return v.base == nil || v.base.Hash() == 0 }

// awaitsCut says that what the silo has sent of a variable may have a part of a group whose rest the other bases lack.
func (m *Machine) awaitsCut(v *variable) bool {
	return (m.silo == nil || m.behind()) && m.meta.grouped.Has(v.id) && v.unsettled() && !m.config.faults.noCuts.On()
}

// inCut says whether the application could miss a change in a variable: it can read that, or the keys of a range which has it.
func (m *Machine) inCut(v *variable) bool {
	return v.complete || v.newKey && m.inRange(v.id) && !m.config.faults.lateKeys.On()
}

// regain holds a key of a range again that the silo has news of. The device has just released it, because it was empty.
func (m *Machine) regain(id wire.ID) {
	if v := m.variables[id]; m.behind() && (v == nil || !v.asked && !v.barred) && m.covering(id) != nil {
		_ = m.Borrow(id) // without room, the silo names it again
	}
}

// lags says whether a variable keeps the bases from moving to the silo's cut. One that the silo will not send does not.
func (m *Machine) lags(v *variable) bool {
	switch {
	case !m.inCut(v):
		return false
	case !m.current(v):
		return !v.dormant && !m.Lacking(v.id)
	case m.awaitsStatement(v):
		return m.friends.lags(v)
	}
	return v.unsettled() && v.inDoubt(true)
}

// lags is that for the keys of a prefix.
func (p *prefix) lags() bool {
	return p.confirmed != 0 && (!p.current || p.problem != nil && !p.lacking())
}

// followCut moves all bases to the silo's cut, if they can.
func (m *Machine) followCut() {
	l := m.silo
	if !m.behind() || l.laggard != nil && m.lags(l.laggard) {
		return
	}
	for _, p := range m.prefixes {
		if p.lags() {
			return
		}
	}
	for _, v := range m.variables {
		if m.lags(v) {
			l.laggard = v
			return
		}
	}
	m.moveTo(l.cut)
}

// moveTo notes that the bases are at a later cut when this step ends, and settles what has waited for that.
func (m *Machine) moveTo(cut uint64) {
	m.meta.cut, m.out.Moved = cut, true
	m.storeMeta()
	if m.friends != nil {
		m.friends.moved()
	}
	for _, v := range m.those((*variable).unsettled) {
		m.settle(v)
	}
}

// whyBehind says why the bases cannot follow the silo for now; "" if they are about to.
func (m *Machine) whyBehind() string {
	if !m.behind() {
		return ""
	}
	for _, p := range m.prefixes {
		if p.current && p.lags() {
			return "the keys of " + p.id.Kind() + ": " + wire.WithoutFate(p.problem.Error())
		}
	}
	return m.whyWaiting()
}

// whyMissing says why the silo does not serve a variable now, or why that cannot be shown; "" if nothing is known to be wrong.
func (m *Machine) whyMissing(v *variable) string {
	if v.waits == "" && v.arrived && m.awaitsCut(v) {
		if why := m.whyBehind(); why != "" {
			return "a group of changes keeps it behind " + why
		}
	}
	return v.waits
}

package device

import (
	"bytes"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The ledger forgets a device after commit.DeviceTime. It then takes no change of an opening that is as old, because it may have
// applied it. So the first old change of a session goes alone, as a probe, and asks for the tombstone of its device. The changes
// that the ledger has never counted get new names. These follow from the old names and the tombstone alone, so all copies of a
// store give the same, and the ledger counts each change once.

// oldTime is the age from which the ledger may have forgotten an opening, with a margin for wrong clocks. It is also how much
// later a renewed opening is born. Copies of a store must agree on that, so it never changes.
const oldTime = int64(commit.DeviceTime / 2)

// ageing is a part of a link.
type ageing struct {
	probing  bool             // the hand-in that is under way is a probe
	horizons map[uint64]int64 // by device: no change that was born up to then can get a new name
	renewing bool             // hand-ins wait for renew
	// tombstone is that of the device buried, until renew has taken it.
	tombstone *commit.Tombstone
	buried    uint64
}

// old says whether a change of this store is old enough to be forgotten.
func (l *link) old(e *entry) bool { return e.own && e.Opening.Born < l.awake-oldTime }

// doubts says whether a change is to go as a probe.
func (l *link) doubts(e *entry) bool {
	_, probed := l.horizons[e.Opening.Device]
	return l.old(e) && !probed
}

// mayRenew says whether a change that the ledger has forgotten may still get a new name. It waits for a probe then.
func (l *link) mayRenew(e *entry) bool {
	if !l.old(e) || e.Opening.Born <= l.horizons[e.Opening.Device] {
		return false
	}
	delete(l.horizons, e.Opening.Device)
	return true
}

// outdated says whether the ledger may have forgotten a change of this store, or what it has observed. That goes for all changes
// from before a long absence: an opening that was born while the clock was ahead looks young.
func (m *Machine) outdated(e *entry) bool { return m.silo.old(e) || e.own && e.place <= m.meta.away }

// prepareOld lets changes do without what the ledger may have forgotten.
func (m *Machine) prepareOld() {
	if m.opening.Born < m.silo.awake-oldTime {
		m.reopen(false)
	}
	for _, v := range m.variables {
		if slices.ContainsFunc(v.log, m.outdated) {
			m.silo.renewing = true
			return
		}
	}
	if m.meta.away != 0 { // places are given again after a restart
		m.meta.away = 0
		m.storeMeta()
	}
}

// prepareNew does that for a change that is made in a session. It may have observed an old one that is answered, and still shown
// under its old name.
func (m *Machine) prepareNew(v *variable) {
	if l := m.silo; l != nil && v != nil && len(v.log) > 0 && v.log[0].done && m.outdated(v.log[0]) {
		l.renewing = true
	}
}

// probed takes the answer to a probe. Silos of earlier releases send no tombstone.
func (l *link) probed(a *commit.Answered, t *commit.Tombstone) {
	switch {
	case a == nil || a.Stop == commit.CauseLater:
	case t == nil:
		l.horizons[l.device] = math.MaxInt64
	default:
		l.renewing, l.tombstone, l.buried = true, t, l.device
	}
}

// renewal is what renew knows of the forgotten openings of one device.
type renewal struct {
	commit.Tombstone
	device  uint64
	count   func(commit.Sequence) uint64
	renamed bool
}

// renew has changes refer to applied ones by the ledger's names. Those that the ledger has forgotten and never counted begin new
// sequences. No draft may wait, because its record cannot be changed.
func (m *Machine) renew() {
	l := m.silo
	r := &renewal{device: l.buried}
	if l.tombstone != nil {
		r.Tombstone, r.count = *l.tombstone, l.tombstone.Counts()
	}
	if m.config.faults.uncounted.On() {
		r.count = func(commit.Sequence) uint64 { return 0 }
	}
	for _, v := range m.sorted() {
		if m.renewLog(v, r) {
			v.rebuild()
			m.changed(v)
		}
	}
	if l.tombstone != nil && !r.renamed { // otherwise the next probe makes the ledger remember the device, so that its horizon stays
		l.horizons[r.device] = r.Horizon
	}
	l.renewing, l.tombstone = false, nil
}

// renewLog keeps the Sum of each change, so a receipt for it is recognised whatever names its operation has.
func (m *Machine) renewLog(v *variable, r *renewal) (changed bool) {
	moves := namesBy(v.receipts, v.answered)
	firsts := map[crdt.Actor]commit.Change{}
	waiting := map[crdt.Actor]bool{} // the names under which changes will arrive
	for _, e := range v.log {
		before := e.Change
		if e.own && !e.done {
			e.Op = v.renewed(e.Op, moves, waiting)
			r.rename(&e.Change, firsts, moves)
		}
		if waiting[e.Opening.Name] = !e.done; e.Opening != before.Opening || !bytes.Equal(e.Op, before.Op) {
			m.bytes += len(e.Op) - len(before.Op)
			m.out.Records, changed = append(m.out.Records, e.record()), true
		}
	}
	return changed
}

// rename moves a change on to the first opening that the ledger has not forgotten, or has counted it in. firsts has the change
// with which each sequence of its log has begun to move.
func (r *renewal) rename(c *commit.Change, firsts map[crdt.Actor]commit.Change, moves names) {
	for o := &c.Opening; o.Device == r.device && r.Unsure < o.Born && o.Born <= r.Horizon; {
		first, begun := firsts[o.Name]
		if !begun {
			if c.Number != r.count(c.Sequence())+1 {
				return
			}
			first, firsts[o.Name], c.Previous = *c, *c, 0
			moves.add(o.Name, nextName(o.Name), commit.Fold{After: first.After, Last: 1 << 62})
		}
		o.Name, o.Born, r.renamed = nextName(o.Name), o.Born+oldTime, true
		c.Number, c.After, c.Last = c.Number-first.Number+1, c.After-first.After, c.Last-first.After
	}
}

// renewed returns an operation that observes the same under new names. Of a variable that is not held, the device has no
// receipts. An operation that was made without a copy does without those names.
func (v *variable) renewed(op []byte, moves names, waiting map[crdt.Actor]bool) []byte {
	differs := false
	renamed, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
		moves.of(observed, func(r crdt.Run) {
			if r.Actor.IsOpening() && !waiting[r.Actor] && !v.asked && v.lattice.Blind(op) && v.byValue(op) {
				differs = true
				return
			}
			differs = differs || r != observed
			each(r)
		})
	})
	if err != nil || !differs {
		return op // the ledger decides about it
	}
	return renamed
}

// nextName is the name of an opening that is renewed.
func nextName(name crdt.Actor) crdt.Actor {
	return crdt.FirstOpening | (name*0x9e3779b97f4a7c15+1)&(crdt.FirstOpening-1)
}

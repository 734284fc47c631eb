package device

import (
	"bytes"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ageing lets a device hand in changes after a very long absence. Its fields hold for one session.
//
// The ledger forgets a device after commit.DeviceTime. It then takes no change of an opening that is as old, because it may have
// applied it. So the first old change of a session goes alone, as a probe, and asks for the tombstone of its device: the counts of the
// receipts that the ledger has forgotten. The changes that the ledger has never counted get new names. These follow from the old names
// and the tombstone alone, so all copies of a store give the same, and the ledger counts each change once.
type ageing struct {
	*env
	openings *openings
	logs     *changeLogs

	horizons    map[uint64]int64  // by device: no change that was born up to then can get a new name
	renewing    bool              // hand-ins wait for renew
	tombstone   *commit.Tombstone // until renew has taken it
	tombstoneOf uint64            // its device
}

// oldTime is the age from which the ledger may have forgotten an opening, with a margin for wrong clocks. It is also how much
// later a renewed opening is born. Copies of a store must agree on that, so it never changes.
const oldTime = int64(commit.DeviceTime / 2)

func (ag *ageing) reset() {
	clear(ag.horizons)
	ag.renewing, ag.tombstone, ag.tombstoneOf = false, nil, 0
}

// noteAbsence notes which changes are from before a long absence, if a session that begins now ends one.
func (ag *ageing) noteAbsence(now int64) {
	if ag.meta.contact != 0 && ag.meta.contact < now-oldTime {
		ag.meta.away = ag.logs.last
	}
}

// old says whether a change of this store is old enough to be forgotten.
func (ag *ageing) old(e *entry) bool { return e.own && e.Opening.Born < ag.silo.awake-oldTime }

// needsProbe says whether a change is to go as a probe.
func (ag *ageing) needsProbe(e *entry) bool {
	_, probed := ag.horizons[e.Opening.Device]
	return ag.old(e) && !probed
}

// mayRenew says whether a change that the ledger has forgotten may still get a new name. It waits for a probe then.
func (ag *ageing) mayRenew(e *entry) bool {
	if !ag.old(e) || e.Opening.Born <= ag.horizons[e.Opening.Device] {
		return false
	}
	delete(ag.horizons, e.Opening.Device)
	return true
}

// outdated says whether the ledger may have forgotten a change of this store, or what it has observed. That goes for all changes
// from before a long absence: an opening that was born while the clock was ahead looks young.
func (ag *ageing) outdated(e *entry) bool { return ag.old(e) || e.own && e.position <= ag.meta.away }

// prepareOld begins a session. If the ledger may have forgotten a change, it has renew called before the first hand-in.
func (ag *ageing) prepareOld() {
	if ag.openings.current.Born < ag.silo.awake-oldTime {
		ag.openings.reopen(false)
	}
	for _, v := range ag.vars.byID {
		if slices.ContainsFunc(v.log, ag.outdated) {
			ag.renewing = true
			return
		}
	}
	if ag.meta.away != 0 { // positions are given again after a restart
		ag.meta.away = 0
		ag.meta.store()
	}
}

// prepareNew is prepareOld for a change that is made in a session. That may have observed an old change which is answered, and still
// shown under its old name.
func (ag *ageing) prepareNew(v *variable) {
	if ag.silo.online() && v != nil && len(v.log) > 0 && v.log[0].done && ag.outdated(v.log[0]) {
		ag.renewing = true
	}
}

// probed takes the answer to a probe for a device. Silos of earlier releases send no tombstone.
func (ag *ageing) probed(device uint64, a *commit.Answered, t *commit.Tombstone) {
	switch {
	case a == nil || a.Stop == commit.CauseLater:
	case t == nil:
		ag.horizons[device] = math.MaxInt64
	default:
		ag.renewing, ag.tombstone, ag.tombstoneOf = true, t, device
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
func (ag *ageing) renew() {
	r := &renewal{device: ag.tombstoneOf}
	if ag.tombstone != nil {
		r.Tombstone, r.count = *ag.tombstone, ag.tombstone.Counts()
	}
	if ag.config.faults.uncounted.On() {
		r.count = func(commit.Sequence) uint64 { return 0 }
	}
	for _, v := range ag.vars.sorted() {
		if ag.renewLog(v, r) {
			v.rebuild()
			ag.out.changed(v)
		}
	}
	if ag.tombstone != nil && !r.renamed { // otherwise the next probe makes the ledger remember the device, so that its horizon stays
		ag.horizons[r.device] = r.Horizon
	}
	ag.renewing, ag.tombstone = false, nil
}

// renewLog is renew for one variable. It keeps the Sum of each change, so a receipt for it is recognised whatever names its operation has.
func (ag *ageing) renewLog(v *variable, r *renewal) (changed bool) {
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
			ag.logs.addBytes(len(e.Op) - len(before.Op))
			ag.out.write(e.record())
			changed = true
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

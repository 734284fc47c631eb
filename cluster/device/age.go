package device

import (
	"bytes"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Machine.Connect calls noteAbsence and prepareOld. handIns then sends the probes, passes their answers to probed, and calls
// renew before its next hand-in. To renew a change is to move it to a younger opening, which the ledger still takes.
//
// A tombstone has two times. The ledger has forgotten the openings that were born up to Horizon. Of those born up to Unsure
// it has lost the counts too. So only a change of an opening between the two can be proved to be uncounted, and be renewed.
// session.awake, the time at which the session was last known to live, serves as the present.

// ageing lets a device hand in changes after a very long absence. Its fields are reset with each session.
//
// The ledger forgets a device after commit.DeviceTime. It then refuses each change of an opening of that age, because it may
// have applied the change already. So the first old change of a session is handed in alone, as a probe. A probe asks for the
// tombstone of its device: the counts of the receipts that the ledger has forgotten. The changes that the ledger has never
// counted then get new names. A new name depends only on the old name and the tombstone. So all copies of a store choose the
// same name, and the ledger counts each change once.
type ageing struct {
	*env
	openings *openings
	logs     *changeLogs

	horizons    map[uint64]int64  // by device id, once probed: no opening that was born up to then can be renewed
	renewing    bool              // hand-ins wait for renew
	tombstone   *commit.Tombstone // until renew has taken it
	tombstoneOf uint64            // the device id that tombstone belongs to
}

// oldTime is the age from which the ledger may have forgotten an opening, with a margin for wrong clocks. It is also how much
// later a renewed opening is born. Copies of a store must agree on that, so it never changes.
const oldTime = int64(commit.DeviceTime / 2)

func (ag *ageing) reset() {
	clear(ag.horizons)
	ag.renewing = false
	ag.tombstone = nil
	ag.tombstoneOf = 0
}

// noteAbsence runs when a session begins. If the last contact was more than oldTime ago, it notes the last position in the
// store. The changes up to there are from before the absence.
func (ag *ageing) noteAbsence(now int64) {
	if ag.meta.contact != 0 && ag.meta.contact < now-oldTime {
		ag.meta.away = ag.logs.last
	}
}

// old says whether a change of this store is old enough to be forgotten.
func (ag *ageing) old(e *entry) bool { return e.own && e.Opening.Born < ag.silo.awake-oldTime }

// needsProbe says whether e must be handed in alone, as a probe: it is old, and its device id has no horizon yet.
func (ag *ageing) needsProbe(e *entry) bool {
	_, probed := ag.horizons[e.Opening.Device]
	return ag.old(e) && !probed
}

// mayRenew says whether a change that the ledger has forgotten may still get a new name. If so, it deletes the horizon, so
// that the change is sent again as a probe.
func (ag *ageing) mayRenew(e *entry) bool {
	if !ag.old(e) || e.Opening.Born <= ag.horizons[e.Opening.Device] {
		return false
	}
	delete(ag.horizons, e.Opening.Device)
	return true
}

// outdated says whether the ledger may have forgotten e, or a change that e has observed. Only changes of this store count.
// It is true for all changes from before a long absence, because an opening that was born while the clock was ahead looks
// young.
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

// prepareNew is prepareOld for a change of v that is made during a session. The new change may have observed an old one that
// has its answer, but is still shown under its old name.
func (ag *ageing) prepareNew(v *variable) {
	if ag.silo.online() && v != nil && len(v.log) > 0 && v.log[0].done && ag.outdated(v.log[0]) {
		ag.renewing = true
	}
}

// probed takes the answer to a probe for a device. Silos of earlier releases send no tombstone.
func (ag *ageing) probed(device uint64, a *commit.Answered, t *commit.Tombstone) {
	switch {
	case a == nil || a.Stop == commit.CauseLater: // the probe was postponed, and is sent again
	case t == nil:
		ag.horizons[device] = math.MaxInt64 // nothing can be renewed
	default:
		ag.renewing = true
		ag.tombstone = t
		ag.tombstoneOf = device
	}
}

// renewal is what renew knows of the forgotten openings of one device.
type renewal struct {
	commit.Tombstone
	device  uint64
	count   func(commit.Sequence) uint64
	renamed bool
}

// renew rewrites the unanswered changes of this store. Where an operation has observed an applied change, it gets the
// ledger's names for those dots. Changes that the ledger has never counted, of openings that it has forgotten, begin new
// sequences. The caller makes sure that no draft waits, because the record of a draft cannot be changed.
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

	ag.renewing = false
	ag.tombstone = nil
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

		waiting[e.Opening.Name] = !e.done
		if e.Opening != before.Opening || !bytes.Equal(e.Op, before.Op) {
			ag.logs.addBytes(len(e.Op) - len(before.Op))
			ag.out.write(e.record())
			changed = true
		}
	}

	return changed
}

// rename moves c from each opening to its successor (nextName), until it reaches one that the ledger has not forgotten, or
// in which the ledger has counted c. The first change of a sequence that moves gets the number 1, and the later ones follow
// it. firsts has that first change for each old opening of this log. rename notes the moved dots in moves.
func (r *renewal) rename(c *commit.Change, firsts map[crdt.Actor]commit.Change, moves names) {
	for o := &c.Opening; o.Device == r.device && r.Unsure < o.Born && o.Born <= r.Horizon; {
		first, begun := firsts[o.Name]
		if !begun {
			// The move must begin with the first change that the ledger has not counted.
			if c.Number != r.count(c.Sequence())+1 {
				return
			}

			first = *c
			firsts[o.Name] = *c
			c.Previous = 0
			moves.add(o.Name, nextName(o.Name), commit.Fold{After: first.After, Last: 1 << 62})
		}

		o.Name = nextName(o.Name)
		o.Born = o.Born + oldTime
		r.renamed = true
		c.Number = c.Number - first.Number + 1
		c.After = c.After - first.After
		c.Last = c.Last - first.After
	}
}

// renewed returns op with the dots that it has observed under their names in moves. waiting has the openings whose changes
// have yet to reach the ledger.
//
// The device has no receipts of a variable that it does not hold, so it cannot rename the dots of answered changes there. An
// operation that needs no copy of the state leaves those dots out.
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

// nextName returns the name of the opening that succeeds a renewed one. All copies of a store must compute the same.
func nextName(name crdt.Actor) crdt.Actor {
	return crdt.FirstOpening | (name*0x9e3779b97f4a7c15+1)&(crdt.FirstOpening-1)
}

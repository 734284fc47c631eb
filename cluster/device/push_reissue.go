package device

import (
	"bytes"
	"math"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Machine.Connect calls noteAbsence and beginSession. The pusher then sends the probes (see the type expiryState), passes their
// answers to handleProbeAnswer, and calls reissue before its next push. Reissuing a change moves it to a newer opening, which the
// ledger still accepts.
//
// A tombstone (commit.Tombstone) is what the ledger keeps of a device whose openings it has forgotten. It contains two times. The
// ledger has forgotten the openings that were created (Opening.Born) up to Horizon. For those created up to Unsure, it has also
// lost how many of their changes it had processed. So only a change whose opening lies between the two times can be proved to be
// unprocessed, and can be reissued. session.aliveAt, the time at which the session was last known to be alive, serves as the
// current time.
//
// See doc.go for the terms that this file uses.

// expiryState lets a device push changes after a very long absence. Its fields are reset with each session.
//
// The ledger forgets a device after commit.DeviceTime. It then refuses every change of an opening of that age, because it may
// already have applied the change. So the first old change of a session is pushed alone, as a probe. A probe asks for the
// tombstone of its device, which contains the counts of the receipts that the ledger has forgotten. The changes that the ledger
// has never processed then get new names. A new name depends only on the old name and the tombstone. So all copies of a store
// choose the same name, and the ledger processes each change once.
type expiryState struct {
	*env
	openings *openings
	logs     *changeLogs

	reissueCutoffs map[uint64]int64  // by probed device id: openings created up to this time cannot be reissued
	mustReissue    bool              // reissue must run before the next push
	tombstone      *commit.Tombstone // kept until reissue has used it
	tombstoneOf    uint64            // the device id that tombstone belongs to
}

// oldAge is the age from which the ledger may have forgotten an opening, with a margin for wrong clocks. It is also added to the
// creation time of an opening whose changes are reissued. Copies of a store must agree on that time, so the value must never change.
const oldAge = int64(commit.DeviceTime / 2)

func (es *expiryState) reset() {
	clear(es.reissueCutoffs)
	es.mustReissue = false
	es.tombstone = nil
	es.tombstoneOf = 0
}

// noteAbsence runs when a session begins. If the last contact was more than oldAge ago, it records the last position in the
// store. The changes up to that position were made before the absence ended.
func (es *expiryState) noteAbsence(now int64) {
	if es.meta.contact != 0 && es.meta.contact < now-oldAge {
		es.meta.absenceEnd = es.logs.last
	}
}

// isOld reports whether e is a change of this store whose opening is old enough for the ledger to have forgotten it.
func (es *expiryState) isOld(e *entry) bool { return e.own && e.Opening.Born < es.silo.aliveAt-oldAge }

// needsProbe reports whether e must be pushed alone, as a probe: it is old, and its device id has no entry in reissueCutoffs yet.
func (es *expiryState) needsProbe(e *entry) bool {
	_, probed := es.reissueCutoffs[e.Opening.Device]
	return es.isOld(e) && !probed
}

// mayReissue reports whether a change that the ledger has forgotten may still get a new name. If so, it deletes the cutoff, so
// that the change is sent again as a probe.
func (es *expiryState) mayReissue(e *entry) bool {
	if !es.isOld(e) || e.Opening.Born <= es.reissueCutoffs[e.Opening.Device] {
		return false
	}
	delete(es.reissueCutoffs, e.Opening.Device)
	return true
}

// mayBeForgotten reports whether the ledger may have forgotten e, or a change that e has observed. It considers only changes of
// this store. It is true for all changes from before a long absence, because an opening that was created while the clock was
// ahead looks recent.
func (es *expiryState) mayBeForgotten(e *entry) bool {
	return es.isOld(e) || e.own && e.position <= es.meta.absenceEnd
}

// beginSession schedules reissue before the first push if the ledger may have forgotten a change. It also replaces the current
// opening if that is old.
func (es *expiryState) beginSession() {
	if es.openings.current.Born < es.silo.aliveAt-oldAge {
		es.openings.reopen(false)
	}

	for _, v := range es.vars.byID {
		if slices.ContainsFunc(v.log, es.mayBeForgotten) {
			es.mustReissue = true
			return
		}
	}

	if es.meta.absenceEnd != 0 { // positions are reused after a restart
		es.meta.absenceEnd = 0
		es.meta.store()
	}
}

// noteNewChange schedules reissue, as beginSession does, for a change of v that is made during a session. The new change may have
// observed an old change that has been answered, but is still shown under its old name.
func (es *expiryState) noteNewChange(v *variable) {
	if es.silo.online() && v != nil && len(v.log) > 0 && v.log[0].done && es.mayBeForgotten(v.log[0]) {
		es.mustReissue = true
	}
}

// handleProbeAnswer handles the answer to a probe for a device. Silos of earlier releases send no tombstone.
func (es *expiryState) handleProbeAnswer(device uint64, a *commit.Answered, t *commit.Tombstone) {
	switch {
	case a == nil || a.Stop == commit.CauseLater: // the probe was postponed, and is sent again
	case t == nil:
		es.reissueCutoffs[device] = math.MaxInt64 // nothing can be reissued
	default:
		es.mustReissue = true
		es.tombstone = t
		es.tombstoneOf = device
	}
}

// reissuer holds what reissue knows about the forgotten openings of one device.
type reissuer struct {
	commit.Tombstone
	device  uint64
	count   func(commit.Sequence) uint64
	renamed bool
}

// reissue rewrites the unanswered changes of this store. If an operation has observed the dots of an applied change, they are
// replaced by the ledger's dots. Changes that the ledger has never processed, and whose openings it has forgotten, begin new
// sequences. The caller ensures that there are no drafts, because the record of a draft cannot be changed.
func (es *expiryState) reissue() {
	r := &reissuer{device: es.tombstoneOf}
	if es.tombstone != nil {
		r.Tombstone, r.count = *es.tombstone, es.tombstone.Counts()
	}
	if es.config.faults.noTombstoneCounts.On() {
		r.count = func(commit.Sequence) uint64 { return 0 }
	}

	for _, v := range es.vars.sorted() {
		if es.reissueLog(v, r) {
			v.invalidate()
			es.out.changed(v)
		}
	}

	if es.tombstone != nil && !r.renamed { // otherwise the next probe makes the ledger remember the device, which keeps its Horizon fixed
		es.reissueCutoffs[r.device] = r.Horizon
	}

	es.mustReissue = false
	es.tombstone = nil
}

// reissueLog reissues the changes of one variable. It keeps the Sum of each change, so that the change still matches its receipt
// after the dots in its operation have been renamed.
func (es *expiryState) reissueLog(v *variable, r *reissuer) (changed bool) {
	moves := ledgerNames(v.receipts, v.answered)
	firstChanges := map[crdt.Actor]commit.Change{}
	waiting := map[crdt.Actor]bool{} // the openings that have changes which have yet to reach the ledger
	for _, e := range v.log {
		before := e.Change
		if e.own && !e.done {
			e.Op = v.reissuedOp(e.Op, moves, waiting)
			r.rename(&e.Change, firstChanges, moves)
		}

		waiting[e.Opening.Name] = !e.done
		if e.Opening != before.Opening || !bytes.Equal(e.Op, before.Op) {
			es.logs.addBytes(len(e.Op) - len(before.Op))
			es.out.write(e.record())
			changed = true
		}
	}

	return changed
}

// rename moves c from each opening to its successor (nextName), until it reaches an opening that the ledger has not forgotten, or
// in which the ledger has processed c. The first moved change of a sequence gets the number 1, and the later changes follow it.
// firstChanges contains that first change for each old opening of this log. rename records the moved dots in moves.
func (r *reissuer) rename(c *commit.Change, firstChanges map[crdt.Actor]commit.Change, moves dotMap) {
	for o := &c.Opening; o.Device == r.device && r.Unsure < o.Born && o.Born <= r.Horizon; {
		first, begun := firstChanges[o.Name]
		if !begun {
			// The move must begin with the first change that the ledger has not processed.
			if c.Number != r.count(c.Sequence())+1 {
				return
			}

			first = *c
			firstChanges[o.Name] = *c
			c.Previous = 0
			moves.add(o.Name, nextName(o.Name), commit.Fold{After: first.After, Last: 1 << 62})
		}

		o.Name = nextName(o.Name)
		o.Born = o.Born + oldAge
		r.renamed = true
		c.Number = c.Number - first.Number + 1
		c.After = c.After - first.After
		c.Last = c.Last - first.After
	}
}

// reissuedOp returns op with its observed dots renamed according to moves. waiting contains the openings whose changes have yet to
// reach the ledger.
//
// The device has no receipts for a variable that it does not hold, so it cannot rename the dots of answered changes there. An
// operation that does not depend on the state (Blind) omits those dots.
func (v *variable) reissuedOp(op []byte, moves dotMap, waiting map[crdt.Actor]bool) []byte {
	differs := false
	renamed, err := v.renamed(op, func(observed crdt.Run, each func(crdt.Run)) {
		moves.resolve(observed, func(r crdt.Run) {
			if r.Actor.IsOpening() && !waiting[r.Actor] && !v.requested && v.lattice.Blind(op) && v.identifiesByValue(op) {
				differs = true
				return
			}

			differs = differs || r != observed
			each(r)
		})
	})
	if err != nil || !differs {
		return op // the ledger decides whether the operation is valid
	}

	return renamed
}

// nextName returns the name of the opening that succeeds a forgotten one. All copies of a store must compute the same name.
func nextName(name crdt.Actor) crdt.Actor {
	return crdt.FirstOpening | (name*0x9e3779b97f4a7c15+1)&(crdt.FirstOpening-1)
}

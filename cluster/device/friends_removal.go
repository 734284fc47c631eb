package device

import (
	"bytes"
	"slices"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// bases.absorb calls onRemovedFromLog for each entry that is removed from a log. A change of this store that has observed dots
// under an alias is kept as a removal. After a sweep, Friends.step calls recheck, which checks each removal against the variable's
// base, and logs a new change if the base has an addition that the removal has missed, because the addition reached the ledger
// after the removal.
//
// See doc.go for the terms that this file uses.

// removals completes the removals of this store that have missed an addition of a friend.
//
// The ledger removes only dots that it already has, because otherwise a friend could remove additions in advance. So a removal
// misses an addition if the device has abandoned that addition, and its author pushes it later. The device keeps such a removal,
// and continues to request statements for its variable. When a statement contains the addition, the device pushes a follow-up
// change that removes it: see friends_removal_followup.go.
type removals struct {
	*env
	openings *openings
	logs     *changeLogs
	dueWork  *dueWork
	shared   *sharedSet

	due []wire.ID // the variables whose removals the next step rechecks
	// logFollowUp is the Machine method of that name, and setFollowUp is the function of that name. The simulator wraps the
	// latter, as it wraps all encodings.
	logFollowUp func(v *variable, op []byte)
	setFollowUp func(base wire.Object, removed []byte, onlyRemoves bool) (op []byte, more bool)
}

// removal is an applied change of this store that removes or replaces dots of friends.
type removal struct {
	commit.Change
	position uint64
	stored   bool
	followUp []byte // the last follow-up operation that was created for it since the start
	denied   bool   // the silos have refused the follow-up, and the application is notified
}

func (r *removal) key() string { return string(friendsPrefix) + numberedKey(removalPrefix, r.position) }

func (rs *removals) load(position uint64, value []byte) error {
	var s storedBatch
	if err := consumeStoredBatch(value, &s); err != nil {
		return err
	}

	for _, change := range s.changes {
		c := rs.shared.get(change.Variable)
		c.removals = append(c.removals, &removal{Change: change, position: position, stored: true})
		rs.logs.notePosition(position)
	}

	return nil
}

// isAlias reports whether r names dots by an alias.
func isAlias(r crdt.Run) bool { return r.Actor.OnDevice() && !r.Actor.IsOpening() }

// mayMissAddition reports whether an entry is a change of this store that has observed dots of friends.
func (v *variable) mayMissAddition(e *entry) bool {
	return e.own && e.Refusal == 0 && slices.ContainsFunc(v.observed(e.Op, false), isAlias)
}

// mayNeedFollowUp reports whether a change of this store may miss, or has missed, a friend's addition that it removes.
func (ss *sharedSet) mayNeedFollowUp(v *variable) bool {
	c := ss.byID[v.id]
	return c != nil && v.requested && (len(c.removals) > 0 || slices.ContainsFunc(v.log, v.mayMissAddition))
}

// keepRemoval stores or deletes the record of a removal.
func (ss *sharedSet) keepRemoval(r *removal, keep bool) {
	if keep && !r.stored {
		ss.out.store(r.key(), putStoredBatch(nil, &storedBatch{changes: []commit.Change{r.Change}}))
	} else if !keep && r.stored {
		ss.out.store(r.key(), nil)
	}

	r.stored = keep
}

func (ss *sharedSet) dropRemovals(c *sharedVariable) {
	for _, r := range c.removals {
		ss.keepRemoval(r, false)
	}
	c.removals = nil
}

// onRemovedFromLog keeps an entry that was removed from its log, if it may have missed an addition.
func (rs *removals) onRemovedFromLog(v *variable, e *entry) {
	c := rs.shared.byID[v.id]
	if c == nil {
		return
	}

	for _, r := range c.removals {
		if e.Refusal != 0 && r.followUp != nil && bytes.Equal(e.Op, r.followUp) {
			r.denied = true
			rs.dueWork.sweepLater()
		}
	}

	if v.mayMissAddition(e) {
		c.removals = append(c.removals, &removal{Change: e.Change, position: e.position})
		rs.dueWork.sweepLater()
	}
}

// recheckLater schedules the removals of a variable to be checked again in the next step.
func (rs *removals) recheckLater(id wire.ID) {
	if !slices.Contains(rs.due, id) {
		rs.due = append(rs.due, id)
	}
}

// recheck runs after a sweep. It finishes the removals whose additions have arrived, and stores those that are still waiting for
// additions.
func (rs *removals) recheck() {
	due := rs.due
	ordinals := rs.logs.ordinals
	rs.due = nil

	for _, id := range due {
		c := rs.shared.byID[id]
		v := rs.vars.byID[id]
		if c == nil || v == nil {
			continue
		}

		c.removals = slices.DeleteFunc(c.removals, func(r *removal) bool {
			// A removal is also dropped when its opening is older than the time for which the ledger remembers a device.
			finished := r.denied || rs.finish(c, v, r) || rs.clock.now()-r.Opening.Born > int64(commit.DeviceTime)
			rs.shared.keepRemoval(r, !finished)
			return finished
		})
	}

	if rs.logs.ordinals != ordinals { // a full disk may lose the follow-ups but store later changes; a new opening avoids a gap
		rs.openings.reopen(false)
	}
}

// finish logs a follow-up for r if the base contains a dot that r has missed. It reports whether r can be dropped, which is the
// case when all additions that r has observed have arrived, and none is left to remove.
//
// It first extends r.Op with the ledger names that the statement has for its aliases. The follow-up is then the delta that
// removes the dots with those names. If the base covers that delta, r has missed nothing so far.
func (rs *removals) finish(c *sharedVariable, v *variable, r *removal) bool {
	if r.followUp != nil && v.logHasOp(r.followUp) { // the last follow-up is still waiting for its answer
		return false
	}

	if op := c.translated(v, v.baseState, r.Op); !bytes.Equal(op, r.Op) { // statements contain those names only for a limited time
		rs.shared.keepRemoval(r, false)
		r.Op = op
	}

	allArrived := !slices.ContainsFunc(v.observed(r.Op, false), func(run crdt.Run) bool {
		return isAlias(run) && run.To > c.receipt(run.Actor).Dots
	})

	followUp := v.removalDelta(&r.Change, func(run crdt.Run, each func(crdt.Run)) {
		if run.Actor == commit.Actor {
			each(run)
		}
	})
	if len(followUp) == 0 || v.baseState().Covers(followUp) {
		return allArrived
	}

	if v.identifiesByValue(r.Op) { // a set needs an operation that names its elements; for other types the delta is an operation
		var more bool
		followUp, more = rs.setFollowUp(v.baseState(), followUp, r.Last == r.After)
		if followUp == nil {
			return allArrived && !more
		}
	}

	switch {
	case bytes.Equal(followUp, r.followUp), v.logHasOp(followUp): // this follow-up has already been created
		r.followUp = followUp
	case len(rs.logs.drafts) > 0 || rs.logs.resubmitting > 0: // drafts and resubmissions come first in their sequences
		rs.recheckLater(v.id)
	default:
		r.followUp = followUp
		rs.logFollowUp(v, followUp)
	}

	return false
}

// logHasOp reports whether the log contains an entry with the given operation.
func (v *variable) logHasOp(op []byte) bool {
	return slices.ContainsFunc(v.log, func(e *entry) bool { return bytes.Equal(e.Op, op) })
}

// logFollowUp adds the follow-up of a removal to the log as a change of this store, without waiting for the disk.
func (m *Machine) logFollowUp(v *variable, op []byte) {
	m.openings.reopenIfOld()
	after := m.openings.lastUsedDot(v.id)
	naming := &crdt.Naming{After: after}
	_, _, err := v.lattice.EffectAs(m.openings.current.Name, nil, op, naming)
	found := naming.Found
	// If the type's Join returns more than the novelty, op may repeat the original change's addition to a counter (Rows) or its
	// last-writer-wins write (Stamps). Those must not be applied twice.
	if err != nil || found.Rows || found.Stamps {
		return
	}

	e := &entry{Change: commit.Change{Variable: v.id, After: after, Last: after + found.Last - found.First, Op: op}, own: true, timestampOK: true}
	m.addDraft(e)
	m.out.write(e.record())
	m.Stored(1) // it need not be durable: after a crash, the device creates it again
}

package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the in-memory copy of a grain's transactional state. A transaction that holds the lock becomes the owner of a
// cell, loads it from the ledger if its version is not known, and changes a draft (see state.go). The coordinator's notices then
// install the draft as the current version, or undo it (applyNotice). The copy is only a cache: the ledger checks the versions
// that a transaction has read.

// txnStates has the transactional state of one activation: a cell for each txn.State field of the grain, and one for its
// reminders. The activation's scheduler guards it, and has the one lock that a transaction takes for all cells.
//
// The cells are a linked list, which costs an activation one word where a slice costs three. A grain has few.
type txnStates struct{ first *cell }

// cell is one field of transactional state, and what is known of its version. A transaction changes a draft of the value. The
// draft becomes the current version when the transaction's attempt is submitted, and is tentative until the attempt commits.
type cell struct {
	wire.Cell
	next     *cell
	key      commit.StateKey
	versions commit.Versions
	owner    commit.Attempt // the last attempt that has touched the field
	dirty    bool           // the field has a draft that owner has written
	deletes  bool           // that draft is a wire.Deletion
	inPlan   bool           // owner follows a plan (plan.go)
	planned  commit.Attempt // the last attempt that has followed a plan, and has written a version
	reader   commit.Attempt // the last attempt that has released the lock early after it had only read this field
	// The encodings of the current version and of the draft, if they are large enough for patches.
	base, draft []byte
}

// bind replaces the cells by those of a new instance of the grain. The scheduler is locked.
func (s *txnStates) bind(grain wire.ID, fields []wire.Cell) {
	s.first = nil
	for _, field := range fields {
		s.add(commit.StateKey{Grain: grain, State: field.Number()}, field)
	}
}

// add appends a cell. The scheduler is locked.
func (s *txnStates) add(key commit.StateKey, field wire.Cell) *cell {
	last := &s.first
	for *last != nil {
		last = &(*last).next
	}

	*last = &cell{Cell: field, key: key}
	return *last
}

// find returns the cell of the field with that number, or nil. The scheduler is locked.
func (s *txnStates) find(number uint32) *cell {
	c := s.first
	for c != nil && c.key.State != number {
		c = c.next
	}
	return c
}

// any reports whether a cell matches. The scheduler is locked.
func (s *txnStates) any(match func(*cell) bool) bool {
	for c := s.first; c != nil; c = c.next {
		if match(c) {
			return true
		}
	}

	return false
}

// hasDraft reports whether the attempt that has the lock has changed a state. The scheduler is locked.
func (s *txnStates) hasDraft(sched *scheduler) bool {
	holder, _ := sched.turnstile.Held()
	return s.any(func(c *cell) bool { return c.dirty && c.owner == holder.Attempt })
}

// applyNotice applies a coordinator's notice about an attempt that has used this activation. reads has the attempt's reads on
// this silo. failedAfterRelease is true if the attempt had released the lock early, and will not be submitted.
//
// It touches the value of a cell only to install a draft that was submitted, when the transaction's function has returned. At any
// other time a turn of this attempt, or of the next attempt that holds the lock, may use the value.
func (s *txnStates) applyNotice(sched *scheduler, n link.Notice, reads []commit.Read) (failedAfterRelease bool) {
	sched.lock()
	holder, held := sched.turnstile.Held()
	for c := s.first; c != nil; c = c.next {
		hasDraft := held && holder.Attempt == n.Attempt && c.owner == n.Attempt && c.dirty
		switch n.Kind {
		case link.NoticeSubmitted:
			if hasDraft {
				c.install()
			}
		case link.NoticeCommitted:
			if hasDraft { // the notice of submission was lost
				c.versions.Unknown() // the next transaction loads the state again
			}

			// The two flags of Finished are named committed and stale. The cell forgets its version if that version builds on an
			// attempt that has not committed, or if it is stale.
			c.versions.Finished(n.Attempt, true, false)
		case link.NoticeAborted:
			// n.Stale has the reads that the ledger has found out of date. The cell's copy is stale too if it is among them,
			// unless the attempt has read a version on which the current one does not build.
			stale := slices.ContainsFunc(n.Stale, func(r commit.Read) bool { return r.Key == c.key }) &&
				!slices.ContainsFunc(reads, func(r commit.Read) bool { return r.Key == c.key && !c.versions.Has(r.Version) })
			c.versions.Finished(n.Attempt, false, stale)
		case link.NoticeLost:
			c.versions.Finished(n.Attempt, false, true)
		}
	}

	failedAfterRelease, wounds := sched.endAttempt(n)
	sched.unlockAndWound(wounds)
	return failedAfterRelease
}

// unloadReminders makes the next transaction reload the reminders, unless a transaction is using them. That saves the next
// transaction an attempt that would fail on a stale copy.
func (s *txnStates) unloadReminders(sched *scheduler) {
	sched.lock()
	defer sched.unlock()

	_, locked := sched.turnstile.Held()
	if c := s.find(wire.ReminderState); c != nil && !locked && !c.versions.Tentative() {
		c.versions.Unknown()
	}
}

// setOwner gives the cell to the attempt that has the lock, and discards the draft of an earlier attempt. It returns false if the
// attempt has the cell already. The scheduler is locked.
func (c *cell) setOwner(branch *link.Branch) (changed bool) {
	if c.owner == branch.Holder.Attempt {
		return false
	}

	c.Discard()
	c.owner, c.dirty, c.draft, c.inPlan = branch.Holder.Attempt, false, nil, branch.Mode&link.ModePlanned != 0
	return true
}

// load reads the state from the ledger. The caller's transaction has the lock of the state, so no other load runs concurrently.
func (c *cell) load(ctx context.Context, sched *scheduler, coordinator Coordinator) (version commit.Attempt, err error) {
	var value []byte

	// A transaction may assume that the state does not exist, to save the load. The ledger validates that like any read.
	if !wire.ExpectsAbsent(ctx) {
		version, value, err = coordinator.Load(ctx, c.key)
		if err != nil {
			return version, err
		}
	}

	if err := c.Load(c.stored(version, value)); err != nil {
		return version, fmt.Errorf("the stored state is not what this silo's version of the type can decode: %w", &wire.DecodeFailure{Err: err})
	}

	sched.lock()
	defer sched.unlock()

	c.versions.Loaded(version)
	c.base = patchBase(value)
	return version, nil
}

// stored returns the bytes to decode for a version. It distinguishes a stored zero value, whose encoding is empty, from a
// value that was never stored, which is nil. A migration may treat the two differently.
func (c *cell) stored(version commit.Attempt, value []byte) []byte {
	// The grain's own fields have numbers below wire.ReminderState.
	if value == nil && !version.IsZero() && c.key.State < wire.ReminderState {
		return []byte{}
	}
	return value
}

// patchBase returns an encoding if it is large enough to keep for a patch, and else nil.
func patchBase(value []byte) []byte {
	if len(value) < commit.PatchFrom || !tuning.Get().Patches {
		return nil
	}
	return value
}

// acceptDraft makes d the cell's draft. hasLock reports whether the attempt still has the lock and the cell. accepted is false if
// hasLock is false, or if another update of the field is in progress. The scheduler is locked.
func (c *cell) acceptDraft(sched *scheduler, attempt commit.Attempt, d wire.Draft, deletes bool) (hasLock, accepted bool) {
	holder, _ := sched.turnstile.Held()
	hasLock = holder.Attempt == attempt && c.owner == attempt
	accepted = hasLock && d.Take()
	if accepted {
		c.dirty = true
		c.deletes = deletes
		c.draft = nil
	}

	return hasLock, accepted
}

// write encodes the draft for the ledger: as a patch, if that is much smaller. limit is Config.Limit.
func (c *cell) write(sched *scheduler, branch *link.Branch, limit int) commit.Write {
	w := commit.Write{Key: c.key, Value: c.AppendDraft(make([]byte, 0, 64))}
	sched.lock()
	base := c.base

	if c.owner == branch.Holder.Attempt {
		c.draft = patchBase(w.Value)
	}

	sched.unlock()

	// ModeChecks means that all silos support patches. A value must fit in one message, or no other silo could load it. So a
	// larger value must not get into the ledger as a patch.
	if base != nil && branch.Mode&link.ModeChecks != 0 && len(w.Value) <= limit-loadOverhead {
		if patch, ok := commit.Diff(base, w.Value); ok {
			w.Value = patch
			w.Patch = true
		}
	}

	return w
}

// loadOverhead is the maximum overhead, in bytes, that the reply to a load adds to the value.
const loadOverhead = 1 << 10

// install makes the draft the current version, which is tentative. The scheduler is locked.
func (c *cell) install() {
	c.dirty = false

	// Versions.Submitted returns false if the attempt has read a version that has turned out to be stale. It will fail, so its
	// value is not kept.
	if c.versions.Submitted(c.owner) {
		c.Install()
		c.base = c.draft
		c.draft = nil

		if c.deletes {
			c.versions.Deleted()
		}
	}

	if c.inPlan {
		c.planned = c.owner
	}
}

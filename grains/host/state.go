package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file covers how a transaction reads and changes the transactional state of a grain. A txn.State calls Touch before each
// read or update, and Change with the new value. Touch:
//
//  1. joins the attempt to the attemptTable, and waits for the lock of the grain's state;
//  2. waits until the version of the cell, the field's in-memory copy, may be read (state_tentative.go);
//  3. makes the attempt the cell's owner, which discards the draft (uncommitted value) of an earlier attempt;
//  4. loads the value from the ledger, if its version is not known;
//  5. adds that version to the attempt's record, which has its read and write sets.
//
// Change keeps the draft in the cell, and adds its encoding to the record. The record goes back to the coordinator, and the
// ledger validates it. So the transaction must not get a value whose version is missing from the record. A coordinator's notice
// may take the lock from the attempt at any time, so Change checks again that the attempt has it.

// branchIn returns the turn and the transaction of ctx. If there is no transaction, it returns errIfNone. The error is
// wire.ErrOutsideBlock if ctx is in a transaction but not in a turn of this activation, or if a transaction is open in the turn
// and ctx is not in it.
func (a *activation) branchIn(ctx context.Context, errIfNone error) (*turn, *link.Branch, error) {
	t := turnOf(ctx)
	branch := link.BranchOf(wire.BlockOf(ctx))
	switch {
	case branch != nil && t.waitsInParallel(a):
		return t, nil, errStateInParallel
	case branch != nil && t != nil && t.activation == a:
		return t, branch, nil
	case branch != nil && a.isOutlivedBy(ctx):
		return nil, nil, wire.ErrTurnOver
	case t != nil && t.activation == a && t.openBranch.Load() != nil, branch != nil:
		return t, nil, wire.ErrOutsideBlock
	}

	return t, nil, errIfNone
}

// Touch implements wire.Activation: the transaction of ctx gets the lock, and the field gets its current value.
func (a *activation) Touch(ctx context.Context, field wire.Cell, forUpdate bool) (err error) {
	w, err := beginWork(ctx)
	if err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}
	defer w.end(&err)

	t, branch, err := a.branchIn(ctx, wire.ErrNoBlock)
	if err == nil && forUpdate && t.traits&readOnly != 0 && !a.host.faults.readersWrite.On() {
		err = wire.ErrReadOnly
	}
	if err == nil && forUpdate && branch.Mode&link.ModeReadOnly != 0 {
		err = link.ErrReadsOnly
	}

	if err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}
	if branch.Mode&link.ModeCut != 0 { // a snapshot read
		return a.readSnapshot(ctx, t, branch, field, forUpdate)
	}

	sched := &a.scheduler
	err = a.host.attempts.join(branch.Holder.Attempt, branch.Coordinator, a)
	if err == nil {
		err = sched.lockStates(ctx, t, branch)
	}

	if err != nil {
		return fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), err)
	}

	sched.lock()
	c := a.states.find(field.Number())
	if c == nil { // the field belongs to an instance that has been replaced
		sched.unlock()
		return a.doom(branch, field, errAttemptOver)
	}

	if a.host.faults.loadTwice.On() && c.owner == branch.Holder.Attempt && !c.dirty {
		c.versions.Unknown() // forgets the version, so that the value is loaded again
	}

	if err := c.awaitReadable(ctx, sched, &a.host.planQueues, branch, forUpdate); err != nil {
		sched.unlock()
		return a.doom(branch, field, err)
	}

	// The secondary activation may have changed the reminders (secondary.go). End it, and load them again.
	if c.setOwner(branch) && sched.secondary != nil && c.key.State == wire.ReminderState && !c.versions.Tentative() {
		sched.endSecondary()
		c.versions.Unknown()
	}

	version, known := c.versions.Current()
	hasDraft := c.dirty
	sched.unlock()

	if !known && hasDraft { // loading it again would lose the draft
		return a.doom(branch, field, errTwoVersions)
	}

	if !known {
		version, err = c.load(ctx, sched, a.host.Blocks)
		if err != nil {
			return fmt.Errorf("loading state %s of %s: %w", field.Name(), a.id(), err)
		}
	}

	if err := a.mayContinue(ctx); err != nil { // it may have waited for the lock, or the ledger
		return err
	}
	if version == branch.Holder.Attempt { // a client has reused an id, but one version must not stand for two values
		return a.doom(branch, field, errTwoVersions)
	}
	if err := a.host.attempts.recordRead(branch.Holder.Attempt, a, commit.Read{Key: c.key, Version: version}); err != nil {
		return a.doom(branch, field, err)
	}

	if !a.host.faults.forgetReads.On() {
		a.reportIfInitiator(t, branch)
	}

	stopwatchOf(t).restart()
	return nil
}

// Change implements wire.Activation: the draft is accepted only while the attempt that has touched the field holds the lock.
func (a *activation) Change(ctx context.Context, d wire.Draft) (err error) {
	w, err := beginWork(ctx)
	if err != nil {
		return fmt.Errorf("state %s of %s: %w", d.Name(), a.id(), err)
	}
	defer w.end(&err)

	t, branch, err := a.branchIn(ctx, wire.ErrNoBlock)
	if err != nil {
		return err
	}
	if err := a.mayContinue(ctx); err != nil {
		return err
	}

	_, deletes := d.(wire.Deletion)
	if deletes && branch.Mode&link.ModeDeletes == 0 {
		return fmt.Errorf("state %s of %s: %w", d.Name(), a.id(), errNoDeletes)
	}

	if t.branch != nil { // Keep other turns from beginning. A transaction that has begun in t already does so.
		if !t.hold() {
			return fmt.Errorf("state %s of %s: %w", d.Name(), a.id(), wire.ErrTurnOver)
		}
		defer a.leave(t)
	}

	attempt := branch.Holder.Attempt
	var hasLock, accepted bool
	a.scheduler.lock()
	c := a.states.find(d.Number())
	if c != nil {
		hasLock, accepted = c.acceptDraft(&a.scheduler, attempt, d, deletes)
	}

	a.scheduler.unlock()
	switch {
	case !hasLock:
		return a.doom(branch, d, errAttemptOver)
	case !accepted:
		return fmt.Errorf("state %s of %s: %w", d.Name(), a.id(), wire.ErrNestedUpdate)
	}

	write := commit.Write{Key: c.key, Delete: true}
	if !deletes {
		stopwatchOf(t).restart() // encoding a large state counts as work of the method
		write = c.write(&a.scheduler, branch, a.host.Limit)
		stopwatchOf(t).pause()
	}

	if err := a.host.attempts.recordWrite(attempt, a, write); err != nil {
		return a.doom(branch, d, err)
	}

	a.reportIfInitiator(t, branch)
	stopwatchOf(t).restart()
	return nil
}

// doom keeps an attempt from committing, because of what has happened to a state of the grain.
func (a *activation) doom(branch *link.Branch, field wire.Cell, reason error) error {
	err := fmt.Errorf("state %s of %s: %w", field.Name(), a.id(), reason)
	branch.Doom(err)
	return err
}

// reportIfInitiator is report for the turn in which the transaction began. Other turns report when their calls return, but this turn
// outlasts the transaction.
func (a *activation) reportIfInitiator(t *turn, branch *link.Branch) {
	if t.openBranch.Load() != branch {
		return
	}

	a.report(branch)

	// No call is nested in a hook. So its transaction may have used both the primary and the secondary activation, for a durable call.
	if t.isHook() {
		restrictIfBothUsed(a, branch)
	}
}

// report adds the record of what the attempt has done at this activation to its branch.
func (a *activation) report(branch *link.Branch) {
	r, ok := a.host.attempts.record(branch.Holder.Attempt, a)
	if !ok {
		branch.Doom(fmt.Errorf("%s: %w", a.id(), errAttemptOver))
		return
	}

	branch.Merge(r)
}

// Field implements wire.Activation.
func (a *activation) Field(number uint32, newCell func() wire.Cell) wire.Cell {
	a.scheduler.lock()
	defer a.scheduler.unlock()

	c := a.states.find(number)
	if c == nil {
		c = a.states.add(commit.StateKey{Grain: a.id(), State: number}, newCell())
	}

	return c.Cell
}

var errNoDeletes = fmt.Errorf("it cannot be deleted while a silo, or the client that began the transaction, runs an older release. "+
	"Upgrade them: %w", wire.ErrUnsupported)

// MayDelete implements wire.Deleter.
func (a *activation) MayDelete() error {
	if !a.host.Blocks.Deletes() {
		return errNoDeletes
	}
	return nil
}

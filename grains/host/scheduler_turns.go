package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file covers how a call acquires and releases the turn of a [scheduler], and how a transaction acquires the lock of the grain's
// transactional state. activation.enter and activation.exit call these steps in order. The scheduler's state machine,
// commit.Turnstile, makes the decisions, including which younger attempts to wound (abort) for an older transaction.

// requestTurn requests the turn for a new call. If the call has to wait, it returns the waiter. holder is the call's attempt, and
// nestedIn is the turn that the call is nested in, or 0. share is true if the call only reads, inRunningTurn if it is a part of a
// running turn, and duringMove if [scheduler.isAdmittedDuringMove] has accepted it. The scheduler is locked.
func (sched *scheduler) requestTurn(
	t *turn, holder commit.Holder, nestedIn commit.CallID, share, inRunningTurn, duringMove bool,
) (w *waiter, wounds []commit.Attempt) {
	granted, w, wounds := sched.arrive(t, holder, nestedIn, share)
	if granted {
		sched.noteTurn(t, share, inRunningTurn && nestedIn != 0)
		return nil, wounds
	}

	w.survivesEnd = inRunningTurn
	w.branch = t.branch
	if t.branch != nil {
		sched.notifyChange() // see holderWaits
	}
	if t.traits&inBacklog != 0 && !share {
		sched.backlog = append(sched.backlog, t.call)
	}

	// The turn that this attempt waits for may belong to a transaction that is queued behind the attempt for serial execution (see
	// doc.go). So the attempt reports that it waits, which lets the next transaction in that queue begin.
	if t.branch != nil && (sched.startup != nil || sched.hasWaitingTurn()) {
		t.branch.Waits()
	}
	if duringMove {
		sched.yielded++ // the activation does not end before the call has had its turn
	}

	return w, wounds
}

// arrive asks the turnstile for the turn. If the turn is not granted, w is the waiter for it. The scheduler is locked.
func (sched *scheduler) arrive(t *turn, holder commit.Holder, nestedIn commit.CallID, share bool) (granted bool, w *waiter, wounds []commit.Attempt) {
	if sched.impl == nil {
		// Cold makes readers get the turn exclusively until one of them has activated the grain: see setInstance.
		sched.turnstile.Cold()
	}

	var signals []commit.Signal
	switch {
	case share && sched.shared.faults.overlapReads.On():
		granted = true
	case share:
		granted, signals = sched.turnstile.Share(t.call, nestedIn)
	default:
		granted, signals = sched.turnstile.Arrive(t.call, holder, nestedIn)
	}

	if !granted {
		w = sched.addWaiter(t.call)
	}

	return granted, w, sched.signal(signals)
}

// noteTurn notes that a new call has got the turn. The scheduler is locked.
func (sched *scheduler) noteTurn(t *turn, share, isNested bool) {
	sched.turns = append(sched.turns, t)
	sched.turnHolders = append(sched.turnHolders, t.call)
	if share {
		t.state |= sharing
	}
	if isNested {
		t.state |= nested
	}
}

// isFull reports whether at least limit calls are waiting for the turn. The scheduler is locked.
func (sched *scheduler) isFull(limit int) bool {
	return sched.turnstile.Queued() >= limit && !sched.shared.faults.unbounded.On()
}

// isAdmittedDuringMove reports whether a transaction's call is admitted although the grain is moving. That is the case if a
// younger transaction was opened here. The younger transaction keeps the activation from ending, and may need a lock that the
// older one holds. It cannot run again elsewhere, because its method has begun. So both transactions finish here, the older one
// first. New transactions are younger, and do not delay the move. The scheduler is locked.
func (sched *scheduler) isAdmittedDuringMove(holder commit.Holder) bool {
	return sched.moving && sched.phase.hasTurns() && !holder.IsPlain() && holder.Timestamp.Older(sched.youngest) && !sched.shared.faults.noWoundAtEnd.On()
}

// endWaitDuringMove records that a call that was admitted during a move has stopped waiting.
func (sched *scheduler) endWaitDuringMove() {
	sched.lock()
	defer sched.unlock()
	sched.yielded--
	sched.checkDrained()
}

// woundForRefusedCall handles a transaction's call that the scheduler refuses because the activation is ending. That call will wait
// for the next activation, so it wounds the younger transactions that keep this activation from ending. The scheduler is locked.
func (sched *scheduler) woundForRefusedCall(holder commit.Holder) (wounds []commit.Attempt) {
	if sched.shared.faults.noWoundAtEnd.On() {
		return nil
	}

	// Outwait tells the turnstile that the call waits for the activation to end, instead of waiting in the queue.
	// younger is true if such a transaction is here. Unless the grain is merely moving, the transactions here can then no longer
	// acquire the lock or retry.
	younger, signals := sched.turnstile.Outwait(holder)
	sched.woundedAtEnd = sched.woundedAtEnd || younger && !sched.moving
	return sched.signal(signals)
}

// noteUse records the end time of a turn that counts as a use of the grain. The scheduler is locked.
func (sched *scheduler) noteUse(usedAt time.Duration) { sched.lastUsed = usedAt }

// leave removes a turn whose method has returned, and admits the next call. The scheduler is locked.
func (sched *scheduler) leave(t *turn) (wounds []commit.Attempt) {
	sched.turns, sched.turnHolders = without(sched.turns, t), without(sched.turnHolders, t.call)
	if t.state&yieldedForCall != 0 {
		sched.abandon(t)
	}

	t.state |= exited
	sched.notifyChange()
	return sched.signal(sched.turnstile.Leave(t.call))
}

// without removes an element from a slice. It has a fast path for a slice with only that element, as at the end of most turns.
func without[T comparable](list []T, elem T) []T {
	if len(list) == 1 && list[0] == elem {
		var zero T
		list[0] = zero
		return list[:0]
	}

	return slices.DeleteFunc(list, func(other T) bool { return other == elem })
}

// hasNested reports whether a call has the turn, and another call that is nested in it has not returned yet. The scheduler is locked.
func (sched *scheduler) hasNested(call commit.CallID) bool {
	return slices.Contains(sched.turnHolders, call) && sched.turnHolders[len(sched.turnHolders)-1] != call
}

// turnOf returns the turn of a call, or nil if that is over. The scheduler is locked.
func (sched *scheduler) turnOf(call commit.CallID) *turn {
	for _, t := range sched.turns {
		if t.call == call {
			return t
		}
	}

	return nil
}

// hasTurn reports whether the turn of a call is in progress here.
func (sched *scheduler) hasTurn(call commit.CallID) bool {
	sched.lock()
	defer sched.unlock()
	return sched.turnOf(call) != nil
}

// begin notes when the method of a turn begins. It returns the grain's instance, or nil if there is none yet.
func (sched *scheduler) begin(t *turn, start time.Duration) any {
	sched.mu.Lock()
	defer sched.mu.Unlock()
	t.startedAt = compactTimeOf(start)
	return sched.impl
}

// setInstance stores the instance that the first turn has activated. From now on, calls that only read may share the turn.
func (sched *scheduler) setInstance(impl any) {
	sched.lock()
	defer sched.unlock()
	sched.impl = impl
	_ = sched.signal(sched.turnstile.Warm()) // wounds no attempt, because calls that share the turn are not in a transaction
}

// noteTransaction records the age of a transaction that a turn begins here, before the transaction waits for anything. The scheduler
// is locked.
func (sched *scheduler) noteTransaction(holder commit.Holder) {
	if sched.youngest.Older(holder.Timestamp) {
		sched.youngest = holder.Timestamp
	}
}

// openTransaction lets a transaction hold the turn in which it begins. The caller must wound the returned attempts.
func (sched *scheduler) openTransaction(call commit.CallID, b *link.Branch) (wounds []commit.Attempt) {
	sched.lock()
	defer sched.unlock()
	sched.noteTransaction(b.Holder)
	// The argument true means that the attempt keeps this turn while it waits for other grains.
	return sched.signal(sched.turnstile.OpenBlock(call, holderOf(b, true)))
}

// closeTransaction undoes openTransaction.
func (sched *scheduler) closeTransaction(call commit.CallID) {
	sched.lock()
	defer sched.unlock()
	sched.turnstile.CloseBlock(call)
}

// errNoLock aborts an attempt (link.Branch.Doom), so that the transaction retries instead of treating it as an error of its own
// function.
var errNoLock = fmt.Errorf("the attempt is over, or the activation ends: %w", wire.ErrAborted)

// lockStates waits until an attempt has the lock of the grain's transactional state.
func (sched *scheduler) lockStates(ctx context.Context, t *turn, branch *link.Branch) error {
	call := t.call
	sched.lock()
	if sched.woundedAtEnd && !t.isHook() { // an older transaction is waiting for the remaining turns to end
		sched.unlock()
		branch.Doom(errNoLock)
		return errNoLock
	}

	if sched.turnstile.Passed(branch.Holder.Attempt) { // it has released the lock early
		sched.unlock()
		branch.Doom(errReleased)
		return errReleased
	}

	granted, signals := sched.turnstile.Lock(call, t.lockHolder(branch))
	var w *waiter
	if !granted {
		w = sched.addWaiter(call)
	}

	wounds := sched.signal(signals)
	sched.unlockAndWound(wounds)
	if !granted {
		switch err := sched.await(ctx, call, w, 0); err {
		case nil:
		case errRefused:
			branch.Doom(errNoLock)
			return errNoLock
		default:
			return err
		}
	}

	return branch.Err()
}

// endAttempt releases everything that an attempt holds, after a notice from its coordinator. failedAfterRelease is true if the
// attempt had released the lock early, and has failed. The scheduler is locked.
func (sched *scheduler) endAttempt(n link.Notice) (failedAfterRelease bool, wounds []commit.Attempt) {
	if n.Kind == link.NoticeAborted || n.Kind == link.NoticeLost {
		failedAfterRelease = sched.turnstile.Passed(n.Attempt)
		sched.turnstile.Failed(n.Attempt)
	}

	wounds = sched.signal(sched.turnstile.Release(n.Attempt))
	sched.notifyChange()
	return failedAfterRelease, wounds
}

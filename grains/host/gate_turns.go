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

// This file covers how a call acquires and releases the turn of a [gate], and how a transaction acquires the lock of the grain's
// transactional state. activation.enter and activation.exit call these steps in order.

// requestTurn requests the turn for a new call. If the call has to wait, it returns the waiter. holder is the call's attempt, and
// nestedIn is the turn that the call is nested in, or 0. share is true if the call only reads, inRunningTurn if it is a part of a
// running turn, and duringMove if [gate.isAdmittedDuringMove] has accepted it. The gate is locked.
func (g *gate) requestTurn(t *turn, holder commit.Holder, nestedIn commit.CallID, share, inRunningTurn, duringMove bool) (w *waiter, wounds []commit.Attempt) {
	granted, w, wounds := g.arrive(t, holder, nestedIn, share)
	if granted {
		g.noteTurn(t, share, inRunningTurn && nestedIn != 0)
		return nil, wounds
	}

	w.survivesEnd = inRunningTurn
	w.branch = t.branch
	if t.branch != nil {
		g.notifyChange() // see holderWaits
	}
	if t.traits&inBacklog != 0 && !share {
		g.backlog = append(g.backlog, t.call)
	}

	// The turn that this attempt waits for may belong to a transaction that is queued behind the attempt for serial execution. So
	// the attempt reports that it waits, which lets the next transaction in that queue begin.
	if t.branch != nil && (g.startup != nil || g.hasWaitingTurn()) {
		t.branch.Waits()
	}
	if duringMove {
		g.yielded++ // the activation does not end before the call has had its turn
	}

	return w, wounds
}

// arrive asks the turnstile for the turn. If the turn is not granted, w is the waiter for it. The gate is locked.
func (g *gate) arrive(t *turn, holder commit.Holder, nestedIn commit.CallID, share bool) (granted bool, w *waiter, wounds []commit.Attempt) {
	if g.impl == nil {
		// Readers get the turn exclusively until one of them has activated the grain: see setInstance.
		g.turnstile.Cold()
	}

	var signals []commit.Signal
	switch {
	case share && g.shared.faults.overlapReads.On():
		granted = true
	case share:
		granted, signals = g.turnstile.Share(t.call, nestedIn)
	default:
		granted, signals = g.turnstile.Arrive(t.call, holder, nestedIn)
	}

	if !granted {
		w = g.addWaiter(t.call)
	}

	return granted, w, g.signal(signals)
}

// noteTurn notes that a new call has got the turn. The gate is locked.
func (g *gate) noteTurn(t *turn, share, isNested bool) {
	g.turns = append(g.turns, t)
	g.turnHolders = append(g.turnHolders, t.call)
	if share {
		t.state |= sharing
	}
	if isNested {
		t.state |= nested
	}
}

// isFull reports whether at least limit calls are waiting for the turn. The gate is locked.
func (g *gate) isFull(limit int) bool {
	return g.turnstile.Queued() >= limit && !g.shared.faults.unbounded.On()
}

// isAdmittedDuringMove reports whether a transaction's call is admitted although the grain is moving. That is the case if a
// younger transaction was opened here. The younger transaction keeps the activation from ending, and may need a lock that the
// older one holds. It cannot run again elsewhere, because its method has begun. So both transactions finish here, the older one
// first. New transactions are younger, and do not delay the move. The gate is locked.
func (g *gate) isAdmittedDuringMove(holder commit.Holder) bool {
	return g.moving && g.phase.hasTurns() && !holder.IsPlain() && holder.Timestamp.Older(g.youngest) && !g.shared.faults.noWoundAtEnd.On()
}

// endWaitDuringMove records that a call that was admitted during a move has stopped waiting.
func (g *gate) endWaitDuringMove() {
	g.lock()
	defer g.unlock()
	g.yielded--
	g.checkDrained()
}

// woundForRefusedCall handles a transaction's call that the gate refuses because the activation is ending. That call will wait
// for the next activation, so it wounds the younger transactions that keep this activation from ending. The gate is locked.
func (g *gate) woundForRefusedCall(holder commit.Holder) (wounds []commit.Attempt) {
	if g.shared.faults.noWoundAtEnd.On() {
		return nil
	}

	// Outwait tells the turnstile that the call waits for the activation to end, instead of waiting in the queue.
	// younger is true if such a transaction is here. Unless the grain is merely moving, the transactions here can then no longer
	// acquire the lock or retry.
	younger, signals := g.turnstile.Outwait(holder)
	g.woundedAtEnd = g.woundedAtEnd || younger && !g.moving
	return g.signal(signals)
}

// noteUse records the end time of a turn that counts as a use of the grain. The gate is locked.
func (g *gate) noteUse(usedAt time.Duration) { g.lastUsed = usedAt }

// leave removes a turn whose method has returned, and admits the next call. The gate is locked.
func (g *gate) leave(t *turn) (wounds []commit.Attempt) {
	g.turns, g.turnHolders = without(g.turns, t), without(g.turnHolders, t.call)
	if t.state&yieldedForCall != 0 {
		g.abandon(t)
	}

	t.state |= exited
	g.notifyChange()
	return g.signal(g.turnstile.Leave(t.call))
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

// hasNested reports whether a call has the turn, and another call that is nested in it has not returned yet. The gate is locked.
func (g *gate) hasNested(call commit.CallID) bool {
	return slices.Contains(g.turnHolders, call) && g.turnHolders[len(g.turnHolders)-1] != call
}

// turnOf returns the turn of a call, or nil if that is over. The gate is locked.
func (g *gate) turnOf(call commit.CallID) *turn {
	for _, t := range g.turns {
		if t.call == call {
			return t
		}
	}

	return nil
}

// hasTurn reports whether the turn of a call is in progress here.
func (g *gate) hasTurn(call commit.CallID) bool {
	g.lock()
	defer g.unlock()
	return g.turnOf(call) != nil
}

// begin notes when the method of a turn begins. It returns the grain's instance, or nil if there is none yet.
func (g *gate) begin(t *turn, start time.Duration) any {
	g.mu.Lock()
	defer g.mu.Unlock()
	t.startedAt = compactTimeOf(start)
	return g.impl
}

// setInstance stores the instance that the first turn has activated. From now on, calls that only read may share the turn.
func (g *gate) setInstance(impl any) {
	g.lock()
	defer g.unlock()
	g.impl = impl
	_ = g.signal(g.turnstile.Warm()) // wounds no attempt, because calls that share the turn are not in a transaction
}

// noteTransaction records the age of a transaction that a turn begins here, before the transaction waits for anything. The gate
// is locked.
func (g *gate) noteTransaction(holder commit.Holder) {
	if g.youngest.Older(holder.Timestamp) {
		g.youngest = holder.Timestamp
	}
}

// openTransaction lets a transaction hold the turn in which it begins. The caller must wound the returned attempts.
func (g *gate) openTransaction(call commit.CallID, b *link.Branch) (wounds []commit.Attempt) {
	g.lock()
	defer g.unlock()
	g.noteTransaction(b.Holder)
	// The argument true means that the attempt keeps this turn while it waits for other grains.
	return g.signal(g.turnstile.OpenBlock(call, holderOf(b, true)))
}

// closeTransaction undoes openTransaction.
func (g *gate) closeTransaction(call commit.CallID) {
	g.lock()
	defer g.unlock()
	g.turnstile.CloseBlock(call)
}

// errNoLock dooms an attempt, so that the transaction retries instead of treating it as an error of its own function.
var errNoLock = fmt.Errorf("the attempt is over, or the activation ends: %w", wire.ErrAborted)

// lockStates waits until an attempt has the lock of the grain's transactional state.
func (g *gate) lockStates(ctx context.Context, t *turn, branch *link.Branch) error {
	call := t.call
	g.lock()
	if g.woundedAtEnd && !t.isHook() { // an older transaction is waiting for the remaining turns to end
		g.unlock()
		branch.Doom(errNoLock)
		return errNoLock
	}

	if g.turnstile.Passed(branch.Holder.Attempt) {
		g.unlock()
		branch.Doom(errReleased)
		return errReleased
	}

	granted, signals := g.turnstile.Lock(call, t.lockHolder(branch))
	var w *waiter
	if !granted {
		w = g.addWaiter(call)
	}

	wounds := g.signal(signals)
	g.unlockAndWound(wounds)
	if !granted {
		switch err := g.await(ctx, call, w, 0); err {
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
// attempt had released the lock early, and has failed. The gate is locked.
func (g *gate) endAttempt(n link.Notice) (failedAfterRelease bool, wounds []commit.Attempt) {
	if n.Kind == link.NoticeAborted || n.Kind == link.NoticeLost {
		failedAfterRelease = g.turnstile.Passed(n.Attempt)
		g.turnstile.Failed(n.Attempt)
	}

	wounds = g.signal(g.turnstile.Release(n.Attempt))
	g.notifyChange()
	return failedAfterRelease, wounds
}

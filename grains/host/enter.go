package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file takes a call into its turn, and out of it again. The activation's scheduler decides which call runs. The steps here add
// what only the host knows: the call's transaction, the limits, and whether the silo still serves the grain.
//
// There are three cases. An ordinary call is refused once the activation is ending. A call that reenters a turn which waits for
// it (see reenter.go) is a part of that turn. While the grain moves, a call is still admitted if its transaction is older than
// one that was opened here. The last two are admitted although the activation is ending, because a turn here may be waiting for
// them.

// enter waits until the call has the turn. It adds a transaction's call to the attemptTable, and makes a planned call wait until
// it is first in the grain's plan queue. It refuses a call that would have to wait, if the silo may not begin turns here or the
// grain's queue is full. Then it requests the turn from the scheduler.
//
// inRunningTurn is true if the call may run even where no new turn may start, as in a slot that is sealed for a move. That holds
// for a call that is a part of a running turn, and for a call that [scheduler.isAdmittedDuringMove] accepts.
func (a *activation) enter(ctx context.Context, t *turn, reentered reentry, r *request) (inRunningTurn bool, err error) {
	h := a.host
	sched := &a.scheduler
	var holder commit.Holder
	if t.branch != nil {
		if h.attempts.join(t.branch.Holder.Attempt, t.branch.Coordinator, a) != nil {
			return false, r.refuseAttemptOver(a.id())
		}

		if !a.isWorker() { // a stateless worker has nothing to lock
			holder = holderOf(t.branch, t.callerTurn != nil || len(t.chain) > 0)
		}
		if t.branch.Mode&link.ModePlanned != 0 && reentered.nestedIn == 0 {
			h.planQueues.await(ctx, commit.Place{Attempt: t.branch.Holder.Attempt, Grain: a.id()})
		}
	}

	share := r.canShareTurn()
	sched.lock()

	// An attempt cannot use both the primary and the secondary activation (secondary.go). An attempt that has used the secondary
	// activation is aborted, and the next attempts of its transaction wait for the primary.
	if sched.secondary != nil {
		sched.unlock()
		if a.hasUsedSecondary(r.branch) {
			sched.restrictToPrimary(t.branch.Holder.Attempt.ID)
			return false, r.refuseAttemptOver(a.id())
		}

		sched.lock()
	}

	if t.branch != nil && reentered.nestedIn != 0 {
		if err := sched.awaitNesting(ctx, reentered.nestedIn); err != nil {
			sched.unlock()
			if err == errAttemptOver {
				return false, r.refuseAttemptOver(a.id())
			}
			return false, a.expired(ctx, r, err)
		}
	}

	inRunningTurn = sched.isPartOfRunningTurn(reentered)
	// Calls that have yielded their turn early (turn_single_transaction.go) count against the grain's queue, although the turn is free.
	if !inRunningTurn && sched.phase == serving && t.branch == nil && !r.internal && sched.isFullCountingYielded(h.Queue) {
		sched.unlock()
		return false, h.limits.refuseAtGrain(a.id(), r)
	}

	// The turnstile is the scheduler's state machine. Its Passes is false if the call would have to wait. Refuse it now if it
	// could not run afterwards, or if the queue is full. The scheduler is unlocked in between, so its conditions are tested again.
	if !inRunningTurn && sched.phase == serving && !sched.turnstile.Passes(holder, reentered.nestedIn, share) {
		sched.unlock()
		if _, err := a.mayBegin(h.Standing(), r.callerGrant, false); err != nil {
			return false, err
		}

		sched.lock()
		inRunningTurn = sched.isPartOfRunningTurn(reentered)
		if !inRunningTurn && sched.phase == serving && !r.internal && sched.isFull(h.Queue) && !sched.turnstile.Passes(holder, reentered.nestedIn, share) {
			sched.unlock()
			return false, h.limits.refuseAtGrain(a.id(), r)
		}
	}

	duringMove := !inRunningTurn && sched.isAdmittedDuringMove(holder)
	if sched.phase != serving && !inRunningTurn && !duringMove {
		sched.unlockAndWound(sched.woundForRefusedCall(holder))
		return false, errEnded
	}

	w, wounds := sched.requestTurn(t, holder, reentered.nestedIn, share, inRunningTurn, duringMove)
	sched.unlockAndWound(wounds)
	if r.onAdmitted != nil {
		r.onAdmitted()
		r.onAdmitted = nil // the call may be made again at a worker's next activation
	}

	if w == nil {
		return inRunningTurn || duringMove, nil
	}
	if err := a.awaitTurn(ctx, t, r, w, duringMove, inRunningTurn && reentered.nestedIn != 0); err != nil {
		return false, err
	}

	return inRunningTurn || duringMove, nil
}

// awaitTurn is the part of enter for a call that has to wait. isNested is true if the call will be nested in another turn. The
// wait ends early with errSlowTurn if the secondary activation can serve the call.
func (a *activation) awaitTurn(ctx context.Context, t *turn, r *request, w *waiter, duringMove, isNested bool) error {
	if duringMove {
		defer a.scheduler.endWaitDuringMove()
	}
	if t.traits&inBacklog != 0 {
		defer a.scheduler.leaveBacklog(t.call)
	}

	if wire.IsAboutReminders(r.method) && !r.diverted {
		var stop context.CancelCauseFunc
		ctx, stop = a.untilSlowTurn(ctx, t.call, r.mayDivert)
		defer stop(nil)
	}

	a.host.counts.waiting.Add(1)
	// KeepTray keeps the queue of one-way calls that this call came from open during the wait.
	err := a.scheduler.await(link.KeepTray(ctx), t.call, w, maxWait)
	a.host.counts.waiting.Add(-1)

	if err == nil {
		a.scheduler.lock()
		a.scheduler.noteTurn(t, r.canShareTurn(), isNested)
		a.scheduler.unlock()
		return nil
	}

	if err == context.Canceled && context.Cause(ctx) == errSlowTurn {
		return errSlowTurn
	}
	if err != errRefused {
		return a.expired(ctx, r, err)
	}
	if w.failure != nil && !r.internal {
		return w.failure
	}

	a.scheduler.lock()
	defer a.scheduler.unlock()

	// The call was refused: by the scheduler, because the activation is ending, or by the turnstile, because its attempt is over.
	if a.scheduler.phase != serving || t.branch == nil {
		return errEnded
	}

	return r.refuseAttemptOver(a.id())
}

// expired counts a call that timed out or was cancelled while it waited for the turn, and returns its error.
func (a *activation) expired(ctx context.Context, r *request, reason error) error {
	a.host.counts.expired.Add(1)
	return &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + reason.Error(), Ended: wire.EndOf(ctx)}
}

// refuseAttemptOver refuses a call whose attempt has ended here. It also keeps the attempt from committing (Doom), because no
// retry of the call may run in it.
func (r *request) refuseAttemptOver(target wire.ID) error {
	err := &wire.CallError{To: target, Method: r.name, Cause: wire.ErrAborted, Detail: "the transaction's attempt is over"}
	r.branch.Doom(err)
	return err
}

// leave admits the next call, unless something still holds the turn. It is called once for the call itself, and once for each
// operation that has kept the turn beyond the call (activation.Keep and turn.hold). Only the last of those takes t.holdCount
// below zero.
func (a *activation) leave(t *turn) {
	if t.holdCount.Add(-1) < 0 {
		a.exit(t)
	}
}

// exit ends a turn: it records the use of the grain, admits the next call, and may release the lock of the turn's transaction.
func (a *activation) exit(t *turn) {
	a.scheduler.lock()
	a.scheduler.unlockAndWound(exitLocked(t))
}

// exitLocked is exit with the scheduler locked. It returns the attempts to wound (abort) after unlocking.
func exitLocked(t *turn) []commit.Attempt {
	a := t.activation
	sched := &a.scheduler
	if t.traits&housekeeping == 0 {
		usedAt := t.repliedAt
		if usedAt == 0 {
			usedAt = a.host.Now()
		}
		sched.noteUse(usedAt + a.host.Views.Lull.Skipped()) // see Host.now
	}

	wounds := sched.leave(t)
	if t.branch != nil {
		wounds = append(wounds, a.states.callReturned(sched, &a.host.planQueues, a.id(), t)...)
	}

	sched.checkDrained()
	return wounds
}

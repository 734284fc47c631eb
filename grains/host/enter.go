package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file takes a call into its turn, and out of it again. The activation's gate decides. These steps add what the host
// knows: the call's block, the limits, and whether the silo still serves the grain.
//
// Three kinds of call come here. An ordinary call is refused once the activation ends. A call that comes back to a turn
// which waits for it (reentered, see reenter.go) is a part of that turn. A call that goes ahead belongs to a block which is
// older than one that was opened here, while the grain moves. The last two are let in although the activation ends, because
// a turn here may wait for them.

// enter waits until the call has the turn. It adds a block's call to the attemptTable, and lets a planned one wait until it
// is the first in the grain's line. It refuses a call that would have to wait, if the silo may not begin turns here or the
// grain's queue is full. Then it asks the gate.
//
// Inside says that the call may run even where no new turn may start, as in a sealed slot. That holds for a call that is a
// part of a running turn, and for one that [gate.goesAhead].
func (a *activation) enter(ctx context.Context, t *turn, reentered reentry, r *request) (inside bool, err error) {
	h := a.host
	g := &a.gate
	var by commit.Holder
	if t.in != nil {
		if h.attempts.join(t.in.Holder.Attempt, t.in.Coordinator, a) != nil {
			return false, r.tooLate(a.id())
		}

		if !a.isWorker() { // a worker has nothing to lock
			by = holderOf(t.in, t.from != nil || len(t.chain) > 0)
		}
		if t.in.Mode&link.ModePlanned != 0 && reentered.within == 0 {
			h.lines.await(ctx, commit.Place{Attempt: t.in.Holder.Attempt, Grain: a.id()})
		}
	}

	share := r.shares()
	g.lock()

	// An attempt cannot use both activations (secondary.go). One that has used the secondary is aborted, and its block's
	// next attempts wait for this one.
	if g.secondary != nil {
		g.unlock()
		if a.hasUsedSecondary(r) {
			g.barFromSecondary(t.in.Holder.Attempt.ID)
			return false, r.tooLate(a.id())
		}

		g.lock()
	}

	if t.in != nil && reentered.within != 0 {
		if err := g.awaitNesting(ctx, reentered.within); err != nil {
			g.unlock()
			if err == errOver {
				return false, r.tooLate(a.id())
			}
			return false, a.expired(ctx, r, err)
		}
	}

	inside = g.isPart(reentered)
	// Calls that have given their turn up early (oneblock.go) count against the grain's queue, although the turn is free.
	if !inside && g.phase == serving && t.in == nil && !r.internal && g.fullOfEarlyTurns(h.Queue) {
		g.unlock()
		return false, h.limits.refuseAtGrain(a.id(), r)
	}

	// Passes is false if the call would have to wait. Refuse it now if it could not run afterwards, or if the queue is full.
	// The gate is unlocked in between, so its conditions are tested again.
	if !inside && g.phase == serving && !g.turnstile.Passes(by, reentered.within, share) {
		g.unlock()
		if _, err := a.mayBegin(h.Standing(), r.by, false); err != nil {
			return false, err
		}

		g.lock()
		inside = g.isPart(reentered)
		if !inside && g.phase == serving && !r.internal && g.isFull(h.Queue) && !g.turnstile.Passes(by, reentered.within, share) {
			g.unlock()
			return false, h.limits.refuseAtGrain(a.id(), r)
		}
	}

	ahead := !inside && g.goesAhead(by)
	if g.phase != serving && !inside && !ahead {
		g.unlockAndWound(g.turnAway(by))
		return false, errEnded
	}

	w, wounds := g.ask(t, by, reentered.within, share, inside, ahead)
	g.unlockAndWound(wounds)
	if r.admitted != nil {
		r.admitted()
		r.admitted = nil // the call may be made again at a worker's next activation
	}

	if w == nil {
		return inside || ahead, nil
	}
	if err := a.awaitTurn(ctx, t, r, w, ahead, inside && reentered.within != 0); err != nil {
		return false, err
	}

	return inside || ahead, nil
}

// awaitTurn is the part of enter for a call that has to wait. Within says that the call will be nested in another turn. The
// wait ends early with errSlowTurn if the secondary activation can serve the call.
func (a *activation) awaitTurn(ctx context.Context, t *turn, r *request, w *waiter, ahead, within bool) error {
	if ahead {
		defer a.gate.endWaitAhead()
	}
	if t.traits&ofBacklog != 0 {
		defer a.gate.leaveBacklog(t.call)
	}

	if wire.IsAboutReminders(r.method) && !r.diverted {
		var stop context.CancelCauseFunc
		ctx, stop = a.untilSlowTurn(ctx, t.call, r.mayDivert)
		defer stop(nil)
	}

	a.host.counts.waiting.Add(1)
	err := a.gate.await(link.KeepTray(ctx), t.call, w, maxWait)
	a.host.counts.waiting.Add(-1)

	if err == nil {
		a.gate.lock()
		a.gate.noteTurn(t, r.shares(), within)
		a.gate.unlock()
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

	a.gate.lock()
	defer a.gate.unlock()

	// The call was refused: by the gate, because the activation ends, or by the turnstile, because its attempt is over.
	if a.gate.phase != serving || t.in == nil {
		return errEnded
	}

	return r.tooLate(a.id())
}

// expired counts a call that has waited for the turn in vain, and returns its error.
func (a *activation) expired(ctx context.Context, r *request, why error) error {
	a.host.counts.expired.Add(1)
	return &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + why.Error(), Ended: wire.EndOf(ctx)}
}

// tooLate refuses a call whose attempt is over here, and dooms the attempt: no other try of the call may run.
func (r *request) tooLate(to wire.ID) error {
	err := &wire.CallError{To: to, Method: r.name, Cause: wire.ErrAborted, Detail: "the atomic block's attempt is over"}
	r.in.Doom(err)
	return err
}

// leave lets the next call in, unless something still holds the turn. The call, each Keep and each hold leave once, and only the last of
// them takes t.kept below zero.
func (a *activation) leave(t *turn) {
	if t.kept.Add(-1) < 0 {
		a.exit(t)
	}
}

// exit ends a turn: it notes the use of the grain, lets the next call in, and may release the lock of the turn's block.
func (a *activation) exit(t *turn) {
	a.gate.lock()
	a.gate.unlockAndWound(exitLocked(t))
}

// exitLocked is exit with the gate locked. It returns the attempts to wound after unlocking.
func exitLocked(t *turn) []commit.Attempt {
	a := t.activation
	g := &a.gate
	if t.traits&housekeeping == 0 {
		at := t.repliedAt
		if at == 0 {
			at = a.host.Now()
		}
		g.noteUse(at + a.host.Views.Lull.Skipped()) // see Host.now
	}

	wounds := g.leave(t)
	if t.in != nil {
		wounds = append(wounds, a.states.callReturned(g, &a.host.lines, a.id(), t)...)
	}

	g.checkDrained()
	return wounds
}

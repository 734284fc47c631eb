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

// This file has how a call gets the turn of a [gate] and leaves it, and how an atomic block gets the lock of the grain's
// transactional state. activation.enter and activation.exit put these steps in order.

// ask asks for the turn for a new call. If the call has to wait, it returns the waiter. By is its attempt, within the turn
// that it is nested in or 0, and share says that it only reads. Inside says that the call is a part of a turn that is under
// way, and ahead that it [gate.goesAhead]. The gate is locked.
func (g *gate) ask(t *turn, by commit.Holder, within commit.CallID, share, inside, ahead bool) (w *waiter, wounds []commit.Attempt) {
	granted, w, wounds := g.arrive(t, by, within, share)
	if granted {
		g.noteTurn(t, share, inside && within != 0)
		return nil, wounds
	}

	w.returns = inside
	w.in = t.in
	if t.in != nil {
		g.notifyChange() // see holderWaits
	}
	if t.traits&ofBacklog != 0 && !share {
		g.backlog = append(g.backlog, t.call)
	}

	// The turn that this attempt waits for may itself wait for serial execution. So the attempt lets the next block there
	// begin.
	if t.in != nil && (g.startup != nil || g.hasWaitingTurn()) {
		t.in.Waits()
	}
	if ahead {
		g.yielded++ // the activation does not end before the call has had its turn
	}

	return w, wounds
}

// arrive asks the turnstile for the turn. If that is not granted, w is what to wait for. The gate is locked.
func (g *gate) arrive(t *turn, by commit.Holder, within commit.CallID, share bool) (granted bool, w *waiter, wounds []commit.Attempt) {
	if g.impl == nil {
		// Readers get the turn alone until one has activated the grain: see setInstance.
		g.turnstile.Cold()
	}

	var out []commit.Signal
	switch {
	case share && g.shared.faults.readBeside.On():
		granted = true
	case share:
		granted, out = g.turnstile.Share(t.call, within)
	default:
		granted, out = g.turnstile.Arrive(t.call, by, within)
	}

	if !granted {
		w = g.addWaiter(t.call)
	}

	return granted, w, g.signal(out)
}

// noteTurn notes that a new call has got the turn. The gate is locked.
func (g *gate) noteTurn(t *turn, share, within bool) {
	g.turns = append(g.turns, t)
	g.inside = append(g.inside, t.call)
	if share {
		t.state |= sharing
	}
	if within {
		t.state |= nested
	}
}

// isFull says whether limit calls wait for the turn. The gate is locked.
func (g *gate) isFull(limit int) bool {
	return g.turnstile.Queued() >= limit && !g.shared.faults.unbounded.On()
}

// goesAhead says whether a block's call is let in although the grain moves. It is, if a younger block was opened here. That
// younger block keeps the activation from ending, and may need what the older block holds. It cannot run again elsewhere,
// because its method has begun. So both blocks end here, the older first. New blocks are younger, and do not delay the move.
// The gate is locked.
func (g *gate) goesAhead(by commit.Holder) bool {
	return g.moving && g.phase.hasTurns() && !by.IsPlain() && by.Timestamp.Older(g.youngest) && !g.shared.faults.noWoundAtEnd.On()
}

// endWaitAhead notes that a call that goes ahead waits no longer.
func (g *gate) endWaitAhead() {
	g.lock()
	defer g.unlock()
	g.yielded--
	g.checkDrained()
}

// turnAway is for a block's call that the gate refuses because the activation ends. That call will wait for the next
// activation, so it wounds the younger blocks that keep this one from ending. The gate is locked.
func (g *gate) turnAway(by commit.Holder) (wounds []commit.Attempt) {
	if g.shared.faults.noWoundAtEnd.On() {
		return nil
	}

	// younger says that such a block is here. Unless the grain only moves, blocks here then get no lock and no retry any
	// more.
	younger, out := g.turnstile.Outwait(by)
	g.woundedAtEnd = g.woundedAtEnd || younger && !g.moving
	return g.signal(out)
}

// noteUse notes when a turn has ended that counts as a use of the grain. The gate is locked.
func (g *gate) noteUse(at time.Duration) { g.lastUsed = at }

// leave takes a turn out whose method has returned, and lets the next call in. The gate is locked.
func (g *gate) leave(t *turn) (wounds []commit.Attempt) {
	g.turns, g.inside = without(g.turns, t), without(g.inside, t.call)
	if t.state&givenUp != 0 {
		g.abandon(t)
	}

	t.state |= exited
	g.notifyChange()
	return g.signal(g.turnstile.Leave(t.call))
}

// without removes an element. It is fast where that is the only one, as at the end of most turns.
func without[T comparable](all []T, one T) []T {
	if len(all) == 1 && all[0] == one {
		var none T
		all[0] = none
		return all[:0]
	}

	return slices.DeleteFunc(all, func(other T) bool { return other == one })
}

// hasNested reports whether a call has the turn, and another call that is nested in it has not left yet. The gate is locked.
func (g *gate) hasNested(call commit.CallID) bool {
	return slices.Contains(g.inside, call) && g.inside[len(g.inside)-1] != call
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

// hasTurn says whether the turn of a call is under way here.
func (g *gate) hasTurn(call commit.CallID) bool {
	g.lock()
	defer g.unlock()
	return g.turnOf(call) != nil
}

// begin notes when the method of a turn begins. It returns the grain's instance, or nil if there is none yet.
func (g *gate) begin(t *turn, at time.Duration) any {
	g.mu.Lock()
	defer g.mu.Unlock()
	t.began = stampOf(at)
	return g.impl
}

// setInstance takes the instance that the first turn has activated. From now on, calls that only read may share the turn.
func (g *gate) setInstance(impl any) {
	g.lock()
	defer g.unlock()
	g.impl = impl
	_ = g.signal(g.turnstile.Warm()) // wounds nobody: calls that share the turn are in no block
}

// noteBlock notes the age of a block that a turn begins here, before the block waits for anything. The gate is locked.
func (g *gate) noteBlock(by commit.Holder) {
	if g.youngest.Older(by.Timestamp) {
		g.youngest = by.Timestamp
	}
}

// openBlock lets a block hold the turn in which it begins. The caller wounds the attempts that it returns.
func (g *gate) openBlock(call commit.CallID, b *link.Branch) (wounds []commit.Attempt) {
	g.lock()
	defer g.unlock()
	g.noteBlock(b.Holder)
	// true: the attempt keeps this turn while it waits for other grains.
	return g.signal(g.turnstile.OpenBlock(call, holderOf(b, true)))
}

// closeBlock ends what openBlock began.
func (g *gate) closeBlock(call commit.CallID) {
	g.lock()
	defer g.unlock()
	g.turnstile.CloseBlock(call)
}

// errNoLock dooms an attempt. So the block tries again, and does not take it for an error of its own function.
var errNoLock = fmt.Errorf("the attempt is over, or the activation ends: %w", wire.ErrAborted)

// lockStates waits until an attempt has the lock of the grain's transactional state.
func (g *gate) lockStates(ctx context.Context, t *turn, in *link.Branch) error {
	call := t.call
	g.lock()
	if g.woundedAtEnd && !t.isHook() { // an older block waits until the turns that are left have gone
		g.unlock()
		in.Doom(errNoLock)
		return errNoLock
	}

	if g.turnstile.Passed(in.Holder.Attempt) {
		g.unlock()
		in.Doom(errReleased)
		return errReleased
	}

	granted, out := g.turnstile.Lock(call, t.lockHolder(in))
	var w *waiter
	if !granted {
		w = g.addWaiter(call)
	}

	wounds := g.signal(out)
	g.unlockAndWound(wounds)
	if !granted {
		switch err := g.await(ctx, call, w, 0); err {
		case nil:
		case errRefused:
			in.Doom(errNoLock)
			return errNoLock
		default:
			return err
		}
	}

	return in.Err()
}

// endAttempt frees what an attempt holds, after a notice from its coordinator. Forgo says that the attempt had released
// the lock early, and has failed. The gate is locked.
func (g *gate) endAttempt(n link.Notice) (forgo bool, wounds []commit.Attempt) {
	if n.Kind == link.NoticeAborted || n.Kind == link.NoticeLost {
		forgo = g.turnstile.Passed(n.Attempt)
		g.turnstile.Failed(n.Attempt)
	}

	wounds = g.signal(g.turnstile.Release(n.Attempt))
	g.notifyChange()
	return forgo, wounds
}

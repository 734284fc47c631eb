package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file handles contexts that outlive their method, such as one that a goroutine has created with context.WithoutCancel. Once
// a turn is over, turnOf no longer finds it, so such a context acts like that of a caller without a turn.
//
// A goroutine may be in the middle of a transaction or a save when its method returns. Those operations need the turn, so they
// hold it: the reply is sent, but the next turn begins only when they have ended. Non-transactional calls do not hold the turn.

// lastTurnOf returns the turn in which ctx was created, even if that turn is over, or nil.
func lastTurnOf(ctx context.Context) *turn {
	t, _ := ctx.Value(turnKey{}).(*turn)
	return t
}

// isOutlivedBy reports whether ctx, which was created in t, has outlived t. The context of a transaction that still holds t has
// not. A fenced turn is never outlived either, because its contexts must stay fenced.
func (t *turn) isOutlivedBy(ctx context.Context) bool {
	if !t.flags.has(isOver) || t.fenceError() != nil {
		return false
	}

	opened := t.openBranch.Load()

	return opened == nil || opened != link.BranchOf(wire.BlockOf(ctx))
}

// isOutlivedBy reports whether ctx was created in a turn of a that is over.
func (a *activation) isOutlivedBy(ctx context.Context) bool {
	t := lastTurnOf(ctx)
	return t != nil && t.activation == a && t.isOutlivedBy(ctx)
}

// hold keeps other turns from beginning until activation.leave is called. It returns false if t is over.
func (t *turn) hold() bool {
	for {
		holds := t.holdCount.Load()
		if holds < 0 {
			return false
		}
		if t.holdCount.CompareAndSwap(holds, holds+1) {
			break
		}
	}

	// The goroutine that ends the turn sets the flag and then reads the count, so at least one of the two sides sees the other.
	if t.flags.has(isOver) {
		t.activation.leave(t)
		return false
	}

	return true
}

// endCall ends the turn of a call that is about to be answered, unless the method of an iterator continues in it.
func (a *activation) endCall(t *turn) {
	if !t.flags.has(heldByIterator) {
		t.finish()
		if t.holdCount.Load() > 0 {
			a.scheduler.awaitRootTransaction(t)
		}
	}

	a.leave(t)
}

// awaitRootTransaction waits for an open transaction that may have the id of t's call, and keeps later transactions from taking
// that id. The ledger may forget an id as soon as its call is answered.
func (sched *scheduler) awaitRootTransaction(t *turn) {
	taken := t.flags.set(rootTaken)
	if taken {
		sched.awaitTransaction(t)
	}
}

// beginTransaction waits until no other transaction that t has begun is committing or waiting for its next attempt.
func (sched *scheduler) beginTransaction(t *turn) {
	for t.flags.set(inTransaction) {
		sched.awaitTransaction(t)
	}
}

// endTransaction undoes beginTransaction and pin.
func (sched *scheduler) endTransaction(t *turn) {
	sched.lock()
	defer sched.unlock()

	t.state &^= pinned
	t.flags.clear(inTransaction | keepsTurn)
	sched.notifyChange()
}

// awaitTransaction waits until t is not between beginTransaction and endTransaction.
func (sched *scheduler) awaitTransaction(t *turn) {
	sched.lock()
	defer sched.unlock()

	for t.flags.has(inTransaction) {
		sched.awaitChange()
	}
}

package host

import (
	"context"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here a turn is given up while its block waits for the lane, or for its commit, where no program can notice that.

// isOneBlock says that nothing but a block runs in the turn of a call, and that the grain has nothing that locks do not guard.
// Interceptors and background work go on when the method has returned. Nobody waits for a one-way call, so its sender can tell
// its end only from the next turn.
func (a *activation) isOneBlock(impl any, r *running) bool {
	if r.in != nil || r.method == nil || r.background != nil || r.traits.OneWay || len(a.host.Incoming) > 0 {
		return false
	}
	return a.kind.IsBlockMethod(r.method.Info().Number) && onlyStates(impl)
}

// Queue implements Opener.
func (t *turn) Queue(ctx context.Context, retry bool, wait func()) error {
	a := t.activation
	if t.method == nil || a.anywhere() || !retry && !t.done.has(isOneBlock) {
		t.done.set(isWaiting)
		wait()
		if retry {
			return t.Yield(commit.Holder{})
		}
		return a.goOn(ctx)
	}
	a.giveUpEarly(t)
	wait()
	if err := a.own(ctx, t); err != nil {
		return err
	}
	return a.goOn(ctx)
}

// Submitted implements Opener.
func (t *turn) Submitted(mayEnd bool) {
	if mayEnd && t.done.has(isOneBlock) && tuning.Get().EarlyTurn || mutations.Is(mutations.Turn) && t.method != nil {
		t.activation.giveUpEarly(t)
	} else {
		t.done.set(isWaiting)
	}
}

// giveUpEarly gives a turn up until the method needs it again, which it may never do.
func (a *activation) giveUpEarly(t *turn) {
	if t.early.Load() {
		return
	}
	a.disown(t)
	t.early.Store(a.giveUp(t))
}

// takeBack returns when a turn that giveUpEarly has given up is back.
func (a *activation) takeBack(t *turn) {
	if t.early.Swap(false) {
		a.comeBack(t, commit.Holder{})
	}
}

// hasWaitingTurn says that the grain's turn is kept by a block that waits for the lane or for its commit; a.mu is held.
func (a *activation) hasWaitingTurn() bool {
	return slices.ContainsFunc(a.turns, func(t *turn) bool { return t.done.has(isWaiting) && t.state&away == 0 })
}

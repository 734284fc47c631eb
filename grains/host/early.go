package host

import (
	"context"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Here a turn is given up while its block waits for the lane, or for its commit, where no program can notice that.

// runsOneBlock says that nothing but a block runs in the turn of a call, and that the grain has nothing that locks do not guard.
// Interceptors and background work go on when the method has returned. Nobody waits for a one-way call, so its sender can tell
// its end only from the next turn.
func (a *activation) runsOneBlock(impl any, r *request) bool {
	h := a.host
	if r.in != nil || r.method == nil || r.background != nil || r.traits.OneWay || len(h.Incoming) > 0 || h.erasing.Load() > 0 {
		return false
	}
	number := r.method.Info().Number
	if !a.kind.IsBlockMethod(number) || !onlyStates(impl) {
		return false
	}
	_, stale := h.staleMethods.Load(methodOf{a.id().Kind(), number})
	return !stale
}

func (t *turn) isOneBlock() bool { return t.marks.has(isOneBlock) && !t.marks.has(exceedsBlock) }

// checkOneBlock comes before each use of a turn's context. If that is outside of the turn's one block, the method was changed after
// grainc ran. It gets its turn back, and keeps it in all later calls.
func (a *activation) checkOneBlock(ctx context.Context, t *turn) {
	inBlock := t.marks.has(blockBegan) && !t.marks.has(blockEnded)
	if !t.isOneBlock() || inBlock || wire.BlockOf(ctx) != nil {
		return
	}
	t.marks.set(exceedsBlock)
	info := t.method.Info()
	if _, known := a.host.staleMethods.LoadOrStore(methodOf{a.id().Kind(), info.Number}, true); !known {
		a.host.Logger.Error("the generated code says that a method is one atomic block, and it does more: run go generate. Other calls may have run during its turn",
			"kind", a.id().Kind(), "method", info.Name)
	}
	a.takeBack(t)
}

// Queue implements Opener.
func (t *turn) Queue(ctx context.Context, next commit.Holder, wait func()) error {
	a, retry := t.activation, !next.IsPlain()
	if !t.isOneBlock() {
		if retry {
			if err := t.Yield(next); err != nil {
				return err
			}
		}
		t.marks.set(isWaiting)
		wait()
		return a.mayContinue(ctx)
	}
	a.giveUpEarly(t)
	wait()
	if err := a.takeBackWithin(ctx, t); err != nil {
		return err
	}
	if err := a.pin(ctx, t); err != nil {
		return err
	}
	if retry {
		a.lock()
		err := a.mayRetry()
		a.unlock()
		if err != nil {
			return err
		}
	}
	return a.mayContinue(ctx)
}

// Submitted implements Opener.
func (t *turn) Submitted(mayEnd bool) {
	if mayEnd && t.isOneBlock() && tuning.Get().EarlyTurn || mutations.Is(mutations.Turn) && t.method != nil {
		t.activation.giveUpEarly(t)
	} else {
		t.marks.set(isWaiting)
	}
}

// giveUpEarly gives a turn up until the method needs it again, which it may never do.
func (a *activation) giveUpEarly(t *turn) {
	if t.marks.has(givenUpEarly) {
		return
	}
	a.unpin(t)
	if a.giveUp(t) {
		t.marks.set(givenUpEarly)
	}
}

// takeBack returns when a turn that giveUpEarly has given up is back.
func (a *activation) takeBack(t *turn) {
	if t.marks.clear(givenUpEarly) {
		a.comeBack(t, commit.Holder{})
	}
}

// takeBackWithin is takeBack for a method that can return without its turn. It waits no longer than a call that has not begun.
func (a *activation) takeBackWithin(ctx context.Context, t *turn) error {
	if !t.marks.has(givenUpEarly) {
		return nil
	}
	a.lock()
	granted, w, wounds := a.arrive(t, commit.Holder{}, 0, false)
	if !granted {
		w.returns = true
	}
	a.unlock()
	a.wound(wounds)
	if !granted {
		if err := a.await(ctx, t.call, w, maxWait); err != nil {
			return err
		}
	}
	a.lock()
	defer a.unlock()
	t.marks.clear(givenUpEarly)
	t.callsOut--
	a.noteBack(t)
	return nil
}

// hasWaitingTurn says that the grain's turn is kept by a block that waits for the lane or for its commit; a.mu is held.
func (a *activation) hasWaitingTurn() bool {
	return slices.ContainsFunc(a.turns, func(t *turn) bool { return t.marks.has(isWaiting) && t.state&givenUp == 0 })
}

// earlyTurns counts the calls that are under way without the turn, which they would have kept otherwise; a.mu is held.
func (a *activation) earlyTurns() (n int) {
	for _, t := range a.turns {
		if t.marks.has(isOneBlock) && t.state&givenUp != 0 {
			n++
		}
	}
	return n
}

// fullOfEarlyTurns says that so many calls are under way that one more would have waited beyond Config.Queue; a.mu is held.
func (a *activation) fullOfEarlyTurns() bool {
	room := a.host.Queue - a.turnstile.Queued()
	return len(a.turns) > max(room, 0) && a.earlyTurns() > max(room, 0) && !a.host.faults.unbounded.On()
}

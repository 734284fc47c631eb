package host

import (
	"context"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// If a method is one atomic block and nothing else, in a grain that has only transactional state, other calls may run while
// that block waits for serial execution, or for its commit. So its turn is given up early. That changes nothing about what is
// locked or validated.
//
// grainc finds these methods, but a silo cannot tell whether a method's body is still the one that grainc has seen. So a method
// only lends its turn, and has it back before its transaction returns (lend.go). With //grain:pipelined the application
// vouches for the body, and the turn comes back only if the method needs it again.
//
// activation.perform marks the turns of both kinds as isOneBlock. The coordinator calls Queue before an attempt that has to wait
// for serial execution, which means for the blocks that it would collide with. It calls Submitted before it waits for the
// commit. Queue takes the turn back, because the attempt needs it. Any other turn is kept during both waits, and is marked as
// isWaiting.

// runsOneBlock says whether nothing but one block runs in the turn of a call, and locks guard all that the grain has.
// Interceptors and background work rule that out, because they go on when the method has returned. So does a one-way call:
// nobody waits for it, so its sender can tell its end only from the next turn.
func (a *activation) runsOneBlock(impl any, r *request) bool {
	h := a.host
	if r.in != nil || r.method == nil || r.background != nil || r.traits.OneWay || len(h.Incoming) > 0 || h.erasing.Load() > 0 {
		return false
	}

	number := r.method.Info().Number
	isNamed := a.kind.IsPipelined(number) || mayLendTurn(a.kind, r)
	if !isNamed || !onlyStates(impl) {
		return false
	}

	_, stale := h.staleMethods.Load(methodOf{a.id().Kind(), number})
	return !stale
}

// isOneBlock says whether the turn's method is one block, and has not been found to do more.
func (t *turn) isOneBlock() bool { return t.marks.has(isOneBlock) && !t.marks.has(exceedsBlock) }

// checkOneBlock comes before each call, transaction or other operation of a turn. One outside of the turn's one block shows
// that the method was changed after grainc ran. The method then gets its turn back, and keeps it in all later calls.
func (a *activation) checkOneBlock(ctx context.Context, t *turn) {
	inBlock := t.marks.has(blockBegan) && !t.marks.has(blockEnded)
	if !t.isOneBlock() || inBlock || wire.BlockOf(ctx) != nil {
		return
	}

	t.marks.set(exceedsBlock)
	info := t.method.Info()
	if _, known := a.host.staleMethods.LoadOrStore(methodOf{a.id().Kind(), info.Number}, true); !known {
		problem := "a method with //grain:pipelined does more than one atomic block: remove the directive, and run go generate"
		if !t.isPipelined() {
			problem = "a method does more than the one transaction that grainc has seen in it: run go generate"
		}
		a.host.Logger.Error(problem+". Other calls may have run during its turn", "kind", a.id().Kind(), "method", info.Name)
	}

	a.gate.takeBack(t)
}

// Queue implements Opener. It calls wait, and returns with the turn. Next is zero before the block's first attempt.
// Otherwise Queue also does the work of Yield, which lets other calls run between two attempts.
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

	a.gate.giveUpEarly(t)
	wait()
	if err := a.gate.takeBackWithin(ctx, t); err != nil {
		return err
	}
	if err := a.pin(ctx, t); err != nil {
		return err
	}
	if retry {
		return t.retryWithTurn(ctx)
	}

	return a.mayContinue(ctx)
}

// Submitted implements Opener. MayEnd says that no later turn can tell the attempt from a committed one. mutations.Turn is a
// fault for tests.
func (t *turn) Submitted(mayEnd bool) {
	if mayEnd && t.isOneBlock() && tuning.Get().EarlyTurn || mutations.Is(mutations.Turn) && !t.isHook() {
		t.activation.gate.giveUpEarly(t)
	} else {
		t.marks.set(isWaiting)
	}
}

// giveUpEarly gives a turn up until the method needs it again, which it may never do.
func (g *gate) giveUpEarly(t *turn) {
	if t.marks.has(givenUpEarly) {
		return
	}

	g.unpin(t)
	if g.giveUp(t) {
		t.marks.set(givenUpEarly)
	}
}

// takeBack returns when a turn that giveUpEarly has given up is back.
func (g *gate) takeBack(t *turn) {
	if t.marks.clear(givenUpEarly) {
		g.comeBack(t, commit.Holder{})
	}
}

// takeBackWithin is takeBack for a method that can return without its turn. It waits no longer than a new call would.
func (g *gate) takeBackWithin(ctx context.Context, t *turn) error {
	if !t.marks.has(givenUpEarly) {
		return nil
	}

	g.lock()
	granted, w, wounds := g.arrive(t, commit.Holder{}, 0, false)
	if !granted {
		w.returns = true
	}

	g.unlockAndWound(wounds)
	if !granted {
		if err := g.await(ctx, t.call, w, maxWait); err != nil {
			return err
		}
	}

	g.lock()
	defer g.unlock()

	t.marks.clear(givenUpEarly)

	// This undoes giveUp, as comeBack does.
	t.callsOut--
	g.noteBack(t)
	return nil
}

// hasWaitingTurn says whether a block keeps the turn while it waits for serial execution or for its commit. The gate is
// locked.
func (g *gate) hasWaitingTurn() bool {
	return slices.ContainsFunc(g.turns, func(t *turn) bool { return t.marks.has(isWaiting) && t.state&givenUp == 0 })
}

// earlyTurns counts the calls that are under way and have given their turn up early. The gate is locked.
func (g *gate) earlyTurns() (n int) {
	for _, t := range g.turns {
		if t.marks.has(isOneBlock) && t.state&givenUp != 0 {
			n++
		}
	}

	return n
}

// fullOfEarlyTurns is isFull, where the calls that have given their turn up early count as waiting. The gate is locked.
func (g *gate) fullOfEarlyTurns(limit int) bool {
	room := limit - g.turnstile.Queued()
	return len(g.turns) > max(room, 0) && g.earlyTurns() > max(room, 0) && !g.shared.faults.unbounded.On()
}

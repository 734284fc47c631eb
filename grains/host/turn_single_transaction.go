package host

import (
	"context"
	"slices"

	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A single-transaction method consists of one transaction and nothing else. If its grain has only transactional state, other
// calls may run while that transaction waits for serial execution, that is, for the transactions that it would conflict with, or
// for its commit. So its turn is yielded early. That changes nothing about what is locked or validated.
//
// grainc finds these methods, but a silo cannot tell whether a method's body has changed since grainc saw it. So by default a
// method releases its turn only temporarily, and takes it back before its transaction returns (turn_reclaim.go). With
// //grain:pipelined the application guarantees that the body is one transaction, and the turn is reacquired only if the method
// needs it again.
//
// activation.perform sets the flag isSingleTxn on the turns of both kinds of method. The coordinator calls Queue before an
// attempt that has to wait for serial execution. It calls Submitted before it waits for the commit. Queue takes the turn back,
// because the attempt needs it. Any other method keeps its turn during both waits, and gets the flag isWaiting.

// runsSingleTxn reports whether only a single transaction runs in the turn of a call, and locks guard all of the grain's data.
// Interceptors and background work rule that out, because they continue after the method has returned. So does a one-way call:
// its sender does not wait for it, and so can only tell from the next turn that it has finished.
func (a *activation) runsSingleTxn(impl any, r *request) bool {
	h := a.host
	if r.branch != nil || r.method == nil || r.background != nil || r.traits.OneWay || len(h.Incoming) > 0 || h.erasing.Load() > 0 {
		return false
	}

	number := r.method.Info().Number
	isEligible := a.kind.IsPipelined(number) || mayReleaseTurn(a.kind, r)
	if !isEligible || !hasOnlyTxnState(impl) {
		return false
	}

	_, stale := h.staleMethods.Load(methodKey{a.id().Kind(), number})
	return !stale
}

// isSingleTxn reports whether the turn's method is a single transaction, and has not been found to do more.
func (t *turn) isSingleTxn() bool { return t.flags.has(isSingleTxn) && !t.flags.has(exceedsTxn) }

// checkSingleTxn runs before each call, transaction or other operation of a turn. An operation outside of the turn's single
// transaction shows that the method was changed after grainc ran. The method then takes its turn back, and keeps it in all later
// calls.
func (a *activation) checkSingleTxn(ctx context.Context, t *turn) {
	inTxn := t.flags.has(txnBegan) && !t.flags.has(txnEnded)
	if !t.isSingleTxn() || inTxn || wire.BlockOf(ctx) != nil {
		return
	}

	t.flags.set(exceedsTxn)
	info := t.method.Info()
	if _, known := a.host.staleMethods.LoadOrStore(methodKey{a.id().Kind(), info.Number}, true); !known {
		problem := "a method with //grain:pipelined does more than one transaction: remove the directive, and run go generate"
		if !t.isPipelined() {
			problem = "a method does more than the one transaction that grainc has seen in it: run go generate"
		}
		a.host.Logger.Error(problem+". Other calls may have run during its turn", "kind", a.id().Kind(), "method", info.Name)
	}

	a.scheduler.reacquireYielded(t)
}

// Queue implements Opener. It calls wait, and returns with the turn held. next is zero before the transaction's first attempt.
// Otherwise Queue also does the work of Yield, which lets other calls run between two attempts.
func (t *turn) Queue(ctx context.Context, next commit.Holder, wait func()) error {
	a, retry := t.activation, !next.IsPlain()
	if !t.isSingleTxn() {
		if retry {
			if err := t.Yield(next); err != nil {
				return err
			}
		}

		t.flags.set(isWaiting)
		wait()
		return a.mayContinue(ctx)
	}

	a.scheduler.yieldEarly(t)
	wait()
	if err := a.scheduler.reacquireWithTimeout(ctx, t); err != nil {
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

// Submitted implements Opener. mayEnd is true if no later turn can distinguish the attempt from a committed one. mutations.Turn
// is a fault that tests inject.
func (t *turn) Submitted(mayEnd bool) {
	if mayEnd && t.isSingleTxn() && tuning.Get().EarlyTurn || mutations.Is(mutations.Turn) && !t.isHook() {
		t.activation.scheduler.yieldEarly(t)
	} else {
		t.flags.set(isWaiting)
	}
}

// yieldEarly yields a turn until the method needs it again, which it may never do.
func (sched *scheduler) yieldEarly(t *turn) {
	if t.flags.has(yieldedEarly) {
		return
	}

	sched.unpin(t)
	if sched.yieldForOneCall(t) {
		t.flags.set(yieldedEarly)
	}
}

// reacquireYielded reacquires a turn that yieldEarly has yielded, and waits until it has it.
func (sched *scheduler) reacquireYielded(t *turn) {
	if t.flags.clear(yieldedEarly) {
		sched.reacquire(t, commit.Holder{})
	}
}

// reacquireWithTimeout is reacquireYielded for a method that can return without its turn. It waits no longer than a new call would.
func (sched *scheduler) reacquireWithTimeout(ctx context.Context, t *turn) error {
	if !t.flags.has(yieldedEarly) {
		return nil
	}

	sched.lock()
	granted, w, wounds := sched.arrive(t, commit.Holder{}, 0, false)
	if !granted {
		w.survivesEnd = true
	}

	sched.unlockAndWound(wounds)
	if !granted {
		if err := sched.await(ctx, t.call, w, maxWait); err != nil {
			return err
		}
	}

	sched.lock()
	defer sched.unlock()

	t.flags.clear(yieldedEarly)

	// This undoes yieldForOneCall, as reacquire does.
	t.outgoingCalls--
	sched.noteReacquired(t)
	return nil
}

// hasWaitingTurn reports whether a transaction keeps the turn while it waits for serial execution or for its commit. The scheduler is
// locked.
func (sched *scheduler) hasWaitingTurn() bool {
	return slices.ContainsFunc(sched.turns, func(t *turn) bool { return t.flags.has(isWaiting) && t.state&yieldedForCall == 0 })
}

// countYieldedEarly counts the calls that are in progress and have yielded their turn early. The scheduler is locked.
func (sched *scheduler) countYieldedEarly() (n int) {
	for _, t := range sched.turns {
		if t.flags.has(isSingleTxn) && t.state&yieldedForCall != 0 {
			n++
		}
	}

	return n
}

// isFullCountingYielded is isFull, where the calls that have yielded their turn early count as waiting. The scheduler is locked.
func (sched *scheduler) isFullCountingYielded(limit int) bool {
	remaining := limit - sched.turnstile.Queued()
	return len(sched.turns) > max(remaining, 0) && sched.countYieldedEarly() > max(remaining, 0) && !sched.shared.faults.unbounded.On()
}

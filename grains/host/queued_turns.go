package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file runs the calls of a queue back to back, for one-way calls (link.Batch) and for ordered calls (orderedQueue). The
// first call finds the activation, takes capacity from the limits and waits for the turn, like any other call. The following
// calls reuse the activation and the capacity. Each has a turn of its own, and passes the checks of activation.perform.
//
// This fast path ends as soon as anything unusual happens, such as an error, another waiting call, or a grain that leaves. The
// queue's next call then takes the full path again.

// performQueued is perform for the first call of a queue, and for as many of the following calls as possible. It ends their
// turns. It returns the results of the queue's current call, or link.ErrAdvanced if there is no such call or it has not begun.
func performQueued(ctx context.Context, t *turn, r *request) (callOutcome, error) {
	a := t.activation
	defer func() {
		if t != nil {
			a.endCall(t)
		}
	}()

	v, err := a.perform(ctx, t, r, false)
	for v == ran && err == nil && canRunNextQueued(t, r) {
		t.finish()

		ctx = advanceQueue(a, r)
		if ctx == nil {
			return ran, link.ErrAdvanced
		}

		r.handoffTime = t.repliedAt
		t = passTurn(ctx, t, r)
		if t == nil {
			return ran, link.ErrAdvanced
		}

		v, err = a.perform(ctx, t, r, false)
		if v == notRun {
			return ran, link.ErrAdvanced
		}
	}

	return v, err
}

// canRunNextQueued reports whether the call that follows t in its queue can skip the steps of Host.tryCall and activation.run.
func canRunNextQueued(t *turn, r *request) bool {
	a := t.activation
	h := a.host
	mayHaveOrdered := r.queue == nil && (a.kind.HasOrdered() || h.ordered.hasUndeclaredCalls.Load())

	return t.holdCount.Load() == 0 && !mayHaveOrdered && !a.isWorker() && h.paused.Load() == nil && !h.draining.Load()
}

// advanceQueue reports the success of r to its queue, and makes r the next call. It returns the context of that call, or nil if none
// can follow.
func advanceQueue(a *activation, r *request) context.Context {
	if r.queue != nil {
		return a.host.ordered.next(a.kind, r)
	}

	ctx, callerGrant, inv := r.batch.Next()
	if inv == nil {
		return nil
	}

	inv, r.ifActive = wire.CutIfActive(inv)
	name, traits := wire.Describe(inv)
	r.method = inv.Method()
	r.name = name
	r.traits = *traits
	r.runner = inv
	r.callerGrant = callerGrant

	return ctx
}

// passTurn ends the turn t, as activation.leave does. If that leaves the grain idle, it returns a turn for r that may begin, and
// otherwise nil.
func passTurn(ctx context.Context, t *turn, r *request) *turn {
	if t.holdCount.Add(-1) >= 0 {
		return nil
	}

	sched := &t.activation.scheduler
	sched.lock()
	wounds := exitLocked(t) // the attempts to abort after unlocking

	// Passes reports whether a non-transactional call would get the turn without waiting.
	var next *turn
	if sched.phase == serving && len(sched.turns) == 0 && sched.turnstile.Passes(commit.Holder{}, 0, false) && !r.traits.ReadOnly && !r.traits.Reentrant {
		next = newTurn(ctx, t.activation, r)

		pending, moreWounds := sched.requestTurn(next, commit.Holder{}, 0, false, false, false)
		wounds = append(wounds, moreWounds...)
		if pending != nil {
			next = nil
		}
	}
	sched.unlockAndWound(wounds)

	return next
}

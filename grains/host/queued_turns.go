package host

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file runs the calls of a queue in a row, for one-way calls (link.Batch) and for ordered ones (orderedQueue). The first call
// finds the activation, takes room from the limits and waits for the turn, like any other. Those that follow keep the activation and
// the room. Each has a turn of its own, and passes the checks of activation.perform.
//
// The row ends as soon as anything is unusual, such as an error, another call that waits, or a grain that leaves. The queue's next
// call then takes the whole path again.

// performQueued is perform for the first call of a queue, and for as many of the following as it can. It ends their turns. The results
// are those of the queue's present call, or link.ErrAdvanced if there is none or it has not begun.
func performQueued(ctx context.Context, t *turn, r *request) (verdict, error) {
	a := t.activation
	defer func() {
		if t != nil {
			a.endCall(t)
		}
	}()

	v, err := a.perform(ctx, t, r, false)
	for v == ran && err == nil && mayGoOn(t, r) {
		t.finish()

		ctx = advanceQueue(a, r)
		if ctx == nil {
			return ran, link.ErrAdvanced
		}

		r.now = t.repliedAt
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

// mayGoOn reports whether the steps of Host.try and activation.run have nothing to do for the call that follows t in its queue.
func mayGoOn(t *turn, r *request) bool {
	a := t.activation
	h := a.host
	mayMeetOrdered := r.queue == nil && (a.kind.HasOrdered() || h.ordered.hasForeign.Load())

	return t.kept.Load() == 0 && !mayMeetOrdered && !a.isWorker() && h.paused.Load() == nil && !h.draining.Load()
}

// advanceQueue reports the success of r to its queue, and makes r the next call. It returns the context of that call, or nil if none
// can follow.
func advanceQueue(a *activation, r *request) context.Context {
	if r.queue != nil {
		return a.host.ordered.next(a.kind, r)
	}

	ctx, by, inv := r.batch.Next()
	if inv == nil {
		return nil
	}

	inv, r.ifActive = wire.CutIfActive(inv)
	name, traits := wire.Describe(inv)
	r.method = inv.Method()
	r.name = name
	r.traits = *traits
	r.what = inv
	r.by = by

	return ctx
}

// passTurn is activation.leave for t. If that leaves the grain idle, it returns a turn for r that may begin, and otherwise nil.
func passTurn(ctx context.Context, t *turn, r *request) *turn {
	if t.kept.Add(-1) >= 0 {
		return nil
	}

	g := &t.activation.gate
	g.lock()
	wounds := exitLocked(t)

	var next *turn
	if g.phase == serving && len(g.turns) == 0 && g.turnstile.Passes(commit.Holder{}, 0, false) && !r.traits.ReadOnly && !r.traits.Reentrant {
		next = newTurn(ctx, t.activation, r)

		refused, more := g.ask(next, commit.Holder{}, 0, false, false, false)
		wounds = append(wounds, more...)
		if refused != nil {
			next = nil
		}
	}
	g.unlockAndWound(wounds)

	return next
}

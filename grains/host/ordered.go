package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the paths of calls at a grain with //grain:ordered methods. An ordered call is sent like an ordinary call, but is
// acknowledged as soon as it is in the grain's queue (ordered_queue.go). One goroutine runs the calls of a queue, each to
// completion. An ordinary call first waits for the ordered calls that were queued before it.
//
// A caller's next call begins only after its previous call was queued, so neither callers nor connections need sequence numbers.

// sendOrdered makes an ordered call, and returns when the grain's silo has queued it. caller is the calling activation, or nil.
func (h *Host) sendOrdered(ctx context.Context, caller *activation, target wire.ID, inv wire.Invocation) error {
	name, _ := wire.Describe(inv)
	if wire.BlockOf(ctx) != nil {
		return &wire.CallError{To: target, Method: name, Cause: wire.ErrOneWayInBlock}
	}
	if ctx.Err() != nil {
		return wire.Ended(ctx, target, name)
	}

	done, _, err := h.callHere(ctx, callSiteOf(ctx, caller.callerGrant()), target, inv, wire.BlockID{}, false)
	if !done {
		err = h.callElsewhere(ctx, caller, target, inv, link.Calling{})
	}

	if stale, ok := err.(*link.Stale); ok {
		if t := turnOf(ctx); t != nil && t.activation == caller {
			return t.fence(stale)
		}
		return &stale.CallError
	}

	return err
}

// isQueued reports whether a call is to be put into its grain's queue.
//
// A silo of release 0.5 cannot take over a queue. While the cluster may have such a silo, an ordered call runs like an ordinary
// call, so that a move loses nothing that was acknowledged. The exception is a call that its own grain waits for, which has to be
// queued.
func (h *Host) isQueued(target wire.ID, r *request) bool {
	if r.queue != nil || r.expectsResult || r.background != nil || !wire.IsOrdered(r.method) {
		return false
	}

	return h.Format == nil || h.Format() >= view.CausalFormat || h.waitsFor(target, r)
}

// afterQueue makes an ordinary call wait for the ordered calls of its grain. It returns the activation at which the call
// continues. On failure it returns a, and one of the errors of Host.tryCall.
func (h *Host) afterQueue(ctx context.Context, a *activation, r *request) (*activation, error) {
	// A transaction may hold a lock that a queued call needs, and an older transaction could not abort (wound) it while it waits here.
	if r.queue != nil || r.internal || r.background != nil || r.branch != nil {
		return a, nil
	}

	waited, err := h.awaitOrdered(ctx, a, r)
	if err != nil {
		return a, h.afterNotRun(a, err)
	}
	if !waited {
		return a, nil
	}

	// The activation may have ended meanwhile. If the slot's fencing token has changed, the grain may have moved away and back,
	// and brought more ordered calls with it.
	next, err := h.findOrCreate(a.id(), a.kind)
	if err != nil {
		return a, err
	}
	if next.token != a.token {
		return a, errEnded
	}

	return next, nil
}

// acceptOrdered puts a call into its grain's queue, and waits for capacity if necessary. A refusal that a retry would also get
// is returned with the callOutcome ran, so that no router repeats the call.
func (h *Host) acceptOrdered(ctx context.Context, target wire.ID, r *request) (callOutcome, error) {
	call := orderedCall{method: r.method.Info().Number, args: r.copyArgs(), values: wire.ValuesOf(ctx)}
	if refusal := h.ordered.check(target, r, len(call.args)); refusal != nil {
		return ran, refusal
	}
	if err := h.refuseIfStopping(target, r); err != nil {
		return notRun, err
	}

	slot := h.ownership.slot(target)
	grainWaits := h.waitsFor(target, r)
	deadline := capacityDeadline(ctx)

	for {
		waiter, err := h.ordered.add(ctx, target, slot, r, call, grainWaits)
		if err != nil {
			return notRun, err
		}
		if waiter == nil {
			break
		}

		queued, err := h.ordered.await(ctx, r, waiter, deadline)
		if queued {
			break
		}
		if err == errTooLong {
			return notRun, h.ordered.refuseAfterWait(target, r)
		}
		if err != nil {
			return notRun, err
		}
	}

	r.effects = wire.Changed
	return ran, nil
}

// copyArgs returns a private copy of the encoded arguments of a call.
func (r *request) copyArgs() []byte {
	if inv, ok := r.runner.(wire.Invocation); ok {
		return inv.AppendArgs(nil)
	}

	return bytes.Clone(r.runner.(*encodedCall).args)
}

// check returns an error if an ordered call can never be queued.
func (s *orderedQueues) check(target wire.ID, r *request, size int) error {
	refusal := &wire.CallError{To: target, Method: r.name}
	switch {
	case r.branch != nil:
		refusal.Cause = wire.ErrOneWayInBlock
	case s.host.Limit > 0 && size > s.host.Limit:
		refusal.Cause = fmt.Errorf("%w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)
		refusal.Detail = fmt.Sprintf("arguments of %d bytes, of %d at most", size, s.host.Limit)
	default:
		return nil
	}

	return refusal
}

// capacityDeadline returns until when an ordered call waits for capacity. That is shortly before its deadline, so that a caller
// on another node receives the refusal, and is not left with an unknown outcome.
func capacityDeadline(ctx context.Context) time.Time {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(maxWait)
	}

	return deadline.Add(-min(time.Until(deadline)/10, time.Second))
}

// refuseAfterWait returns the error of an ordered call that has timed out while it waited for capacity. If a grain has made the
// call, two full queues may be waiting for each other. The error of an ordered method reaches no caller, so that case is also
// logged.
func (s *orderedQueues) refuseAfterWait(target wire.ID, r *request) error {
	const detail = "the grain's queue of ordered calls has stayed full until the deadline. The grain is too slow, or waits for its caller"

	if waiting := r.waitingTurns(); len(waiting) > 0 {
		caller := waiting[len(waiting)-1].Grain
		s.host.Logger.Warn("ordered call refused: "+detail, "grain", target.String(), "method", r.name, "caller", caller.String())
	}

	s.countRefusal()
	return overloadError(target, r, detail)
}

// awaitOrdered makes an ordinary call wait for the ordered calls that were queued before it. It reports whether there were any.
func (h *Host) awaitOrdered(ctx context.Context, a *activation, r *request) (waited bool, err error) {
	if !h.ordered.has(a.id()) || h.waitsFor(a.id(), r) {
		return false, nil
	}

	deadline, ok := ctx.Deadline()
	if ok {
		deadline = deadline.Add(time.Second) // ctx ends first
	} else {
		deadline = time.Now().Add(maxWait)
	}

	for {
		waiter, err := h.ordered.addOrdinaryWaiter(a, r)
		if waiter == nil {
			return waited, err
		}

		waited = true
		mayProceed, err := h.ordered.await(ctx, r, waiter, deadline)
		if err == errTooLong {
			err = a.expired(ctx, r, err)
		}
		if mayProceed || err != nil {
			return true, err
		}
	}
}

// await waits until a queue lets a waiter proceed. If it returns false and no error, the queue has changed, and the call must
// start over. The error is errTooLong once the deadline has passed.
func (s *orderedQueues) await(ctx context.Context, r *request, w *queueWaiter, deadline time.Time) (mayProceed bool, err error) {
	target := w.queue.id
	shard, _ := s.host.table.locate(target)
	err = s.host.limits.admit(shard, target, r)
	if err != nil {
		return s.leave(w), err
	}
	defer s.host.limits.release(shard, r)

	s.host.counts.waiting.Add(1)
	defer s.host.counts.waiting.Add(-1)

	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()

	select {
	case <-w.done:
	case <-timer.C:
		err = errTooLong
	case <-ctx.Done():
		s.host.counts.expired.Add(1)
		err = &wire.CallError{To: target, Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + ctx.Err().Error(), Ended: wire.EndOf(ctx)}
	}

	return s.leave(w), err
}

// waitingTurns returns the turns that wait for a call, outermost first.
func (r *request) waitingTurns() []link.Link {
	if r.callerTurn != nil {
		return r.callerTurn.links(r.branch)
	}

	return r.chain
}

// waitsFor reports whether a turn of a grain waits for a call. Such a call must not wait for the grain's queue.
func (h *Host) waitsFor(grain wire.ID, r *request) bool {
	for _, waiting := range r.waitingTurns() {
		if waiting.Grain != grain {
			continue
		}

		a := h.table.find(grain)
		if a != nil && a.scheduler.waitKindOf(waiting.Call, r) != notWaiting {
			return true
		}
	}

	return false
}

// The first call of a queue is retried with exponential backoff, for as long as it cannot begin.
const (
	minQueueBackoff = time.Millisecond
	maxQueueBackoff = 200 * time.Millisecond
	// activationRetryLimit is how long the activation of a grain may keep failing before its ordered calls are dropped.
	activationRetryLimit = link.DefaultTimeout
)

// run runs the calls of a queue until none is left, or the queue stops.
func (s *orderedQueues) run(q *orderedQueue) {
	actor.DeepStack() // grows the goroutine's stack in advance

	returned := false
	defer func() {
		if !returned { // a method has called runtime.Goexit
			s.finish(q, errors.New("the method has ended its goroutine"))
			go s.run(q)
		}
	}()

	delay := minQueueBackoff
	var failingSince time.Time
	for call, ok := s.first(q); ok; call, ok = s.first(q) {
		a, v, err := s.runFirst(q, call)
		if err == link.ErrAdvanced || s.finish(q, err) {
			delay = minQueueBackoff
			failingSince = time.Time{}
			continue
		}

		if v == ran && failingSince.IsZero() {
			failingSince = time.Now()
		}
		if errors.Is(err, errMethodRemoved) || v == ran && time.Since(failingSince) > activationRetryLimit {
			s.dropFirst(q, err)
			continue
		}

		if err == errEnded && delay == minQueueBackoff { // as after a Deactivate, which needs no backoff
			s.host.awaitSuccessor(s.host.lifeCtx, a)
		} else {
			backoff.Sleep(s.host.lifeCtx, delay)
		}
		delay = backoff.Next(delay, maxQueueBackoff)
	}

	returned = true
}

var errMethodRemoved = errors.New("this silo's build does not have the method")

// runFirst tries the first call of a queue once, and may run further calls (queued_turns.go). If the call has not begun although
// the callOutcome is ran, the activation has failed. The error link.ErrAdvanced means that calls have run, and that the next
// call, if there is one, has not begun.
func (s *orderedQueues) runFirst(q *orderedQueue, call orderedCall) (*activation, callOutcome, error) {
	kind := s.host.Kinds[q.id.Kind()].Grain()
	r := request{queue: q}

	ctx := s.prepare(&r, kind, call)
	if ctx == nil {
		return nil, notRun, errMethodRemoved
	}

	a, v, err := s.host.tryCall(ctx, q.id, kind, &r)
	if v == ran && err != nil && err != link.ErrAdvanced {
		s.host.Logger.Debug("an ordered call has failed", "grain", q.id.String(), "method", r.name, "error", err)
	}

	return a, v, err
}

// next finishes the ordered call that has succeeded, and prepares r for the next call in its queue. It returns that call's
// context, or nil if no call may begin. See advanceQueue.
func (s *orderedQueues) next(kind *wire.GrainKind, r *request) context.Context {
	call, ok := s.finishAndPeek(r.queue)
	if !ok {
		return nil
	}

	return s.prepare(r, kind, call)
}

// prepare fills in r as the request of a queued call, and returns its context. It returns nil if this build lacks the method.
func (s *orderedQueues) prepare(r *request, kind *wire.GrainKind, call orderedCall) context.Context {
	r.method = kind.Method(call.method)
	if r.method == nil {
		return nil
	}

	info := r.method.Info()
	r.name = info.Name
	r.traits = info.Traits
	r.traits.OneWay = true // The calls may come from a silo whose build has other directives.
	r.runner = &encodedCall{method: r.method, args: call.args}

	return wire.WithValues(s.host.lifeCtx, call.values)
}

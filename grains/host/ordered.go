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

// This file has the paths of calls at a grain with //grain:ordered methods. An ordered call travels like an ordinary one, but is
// answered as soon as it is in the grain's queue (ordered_queue.go). One goroutine runs the calls of a queue, each to its end.
// An ordinary call first waits for those that were queued before it.
//
// A caller's next call begins after the last was queued, so neither callers nor connections need sequence numbers.

// sendOrdered makes an ordered call, and returns when the grain's silo has queued it. by is the calling activation, or nil.
func (h *Host) sendOrdered(ctx context.Context, by *activation, to wire.ID, inv wire.Invocation) error {
	name, _ := wire.Describe(inv)
	if wire.BlockOf(ctx) != nil {
		return &wire.CallError{To: to, Method: name, Cause: wire.ErrOneWayInBlock}
	}
	if ctx.Err() != nil {
		return wire.Ended(ctx, to, name)
	}

	done, _, err := h.callHere(ctx, callSiteOf(ctx, by.callerGrant()), to, inv, wire.BlockID{}, false)
	if !done {
		err = h.callElsewhere(ctx, by, to, inv, link.Calling{})
	}

	if stale, ok := err.(*link.Stale); ok {
		if t := turnOf(ctx); t != nil && t.activation == by {
			return t.lose(stale)
		}
		return &stale.CallError
	}

	return err
}

// isQueued reports whether a call is to be put into its grain's queue.
//
// A silo of release 0.5 cannot take a queue over. While the cluster may have one, an ordered call runs like an ordinary one, so that a
// move loses nothing that was acknowledged. That is impossible only for a call that its grain waits for.
func (h *Host) isQueued(to wire.ID, r *request) bool {
	if r.queue != nil || r.awaited || r.background != nil || !wire.IsOrdered(r.method) {
		return false
	}

	return h.Format == nil || h.Format() >= view.CausalFormat || h.waitsFor(to, r)
}

// afterQueue makes an ordinary call wait for the ordered calls of its grain. It returns the activation at which the call goes on. With an
// error, which is one of Host.try, that is a.
func (h *Host) afterQueue(ctx context.Context, a *activation, r *request) (*activation, error) {
	// A transaction may hold a lock that a queued call needs, and could not be wounded while it waits here.
	if r.queue != nil || r.internal || r.background != nil || r.in != nil {
		return a, nil
	}

	waited, err := h.awaitOrdered(ctx, a, r)
	if err != nil {
		return a, h.afterNotRun(a, err)
	}
	if !waited {
		return a, nil
	}

	// The activation may have ended meanwhile. Under another token, more calls may have come with the grain.
	next, err := h.findOrCreate(a.id(), a.kind)
	if err != nil {
		return a, err
	}
	if next.token != a.token {
		return a, errEnded
	}

	return next, nil
}

// acceptOrdered puts a call into its grain's queue, and waits for room if it must. A refusal that another attempt would meet too
// has the verdict ran, so that no router repeats the call.
func (h *Host) acceptOrdered(ctx context.Context, to wire.ID, r *request) (verdict, error) {
	call := orderedCall{method: r.method.Info().Number, args: r.copyArgs(), values: wire.ValuesOf(ctx)}
	if refusal := h.ordered.check(to, r, len(call.args)); refusal != nil {
		return ran, refusal
	}
	if err := h.refuseIfStopping(to, r); err != nil {
		return notRun, err
	}

	slot := h.ownership.slot(to)
	inside := h.waitsFor(to, r)
	giveUp := roomDeadline(ctx)

	for {
		waiter, err := h.ordered.add(ctx, to, slot, r, call, inside)
		if err != nil {
			return notRun, err
		}
		if waiter == nil {
			break
		}

		queued, err := h.ordered.await(ctx, r, waiter, giveUp)
		if queued {
			break
		}
		if err == errTooLong {
			return notRun, h.ordered.refuseAfterWait(to, r)
		}
		if err != nil {
			return notRun, err
		}
	}

	r.effects = wire.Changed
	return ran, nil
}

// copyArgs returns the encoded arguments of a call, in memory of their own.
func (r *request) copyArgs() []byte {
	if inv, ok := r.what.(wire.Invocation); ok {
		return inv.AppendArgs(nil)
	}

	return bytes.Clone(r.what.(*encodedCall).args)
}

// check returns why an ordered call can never be queued, or nil.
func (s *orderedQueues) check(to wire.ID, r *request, size int) error {
	refusal := &wire.CallError{To: to, Method: r.name}
	switch {
	case r.in != nil:
		refusal.Cause = wire.ErrOneWayInBlock
	case s.host.Limit > 0 && size > s.host.Limit:
		refusal.Cause = fmt.Errorf("%w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)
		refusal.Detail = fmt.Sprintf("arguments of %d bytes, of %d at most", size, s.host.Limit)
	default:
		return nil
	}

	return refusal
}

// roomDeadline returns until when an ordered call waits for room. That is shortly before its deadline, so that a caller on another
// node hears of the refusal, and is not left with an unknown outcome.
func roomDeadline(ctx context.Context) time.Time {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(maxWait)
	}

	return deadline.Add(-min(time.Until(deadline)/10, time.Second))
}

// refuseAfterWait returns the error of an ordered call that has waited for room in vain. If a grain has made it, two full queues may
// wait for each other. Nobody gets the error of an ordered method, so that is also logged.
func (s *orderedQueues) refuseAfterWait(to wire.ID, r *request) error {
	const detail = "the grain's queue of ordered calls has stayed full until the deadline. The grain is too slow, or waits for its caller"

	if waiting := r.waitingTurns(); len(waiting) > 0 {
		caller := waiting[len(waiting)-1].Grain
		s.host.Logger.Warn("ordered call refused: "+detail, "grain", to.String(), "method", r.name, "caller", caller.String())
	}

	s.countRefusal()
	return overloaded(to, r, detail)
}

// awaitOrdered makes an ordinary call wait for the ordered calls that were queued before it. It reports whether there were any.
func (h *Host) awaitOrdered(ctx context.Context, a *activation, r *request) (waited bool, err error) {
	if !h.ordered.has(a.id()) || h.waitsFor(a.id(), r) {
		return false, nil
	}

	giveUp, ok := ctx.Deadline()
	if ok {
		giveUp = giveUp.Add(time.Second) // ctx ends first
	} else {
		giveUp = time.Now().Add(maxWait)
	}

	for {
		waiter, err := h.ordered.follow(a, r)
		if waiter == nil {
			return waited, err
		}

		waited = true
		passed, err := h.ordered.await(ctx, r, waiter, giveUp)
		if err == errTooLong {
			err = a.expired(ctx, r, err)
		}
		if passed || err != nil {
			return true, err
		}
	}
}

// await waits until a queue lets a waiter pass. If it returns false and no error, the queue has changed, and the call must ask
// again. The error is errTooLong at giveUp.
func (s *orderedQueues) await(ctx context.Context, r *request, w *queueWaiter, giveUp time.Time) (passed bool, err error) {
	to := w.queue.id
	shard, _ := s.host.table.locate(to)
	err = s.host.limits.admit(shard, to, r)
	if err != nil {
		return s.leave(w), err
	}
	defer s.host.limits.release(shard, r)

	s.host.counts.waiting.Add(1)
	defer s.host.counts.waiting.Add(-1)

	timer := time.NewTimer(time.Until(giveUp))
	defer timer.Stop()

	select {
	case <-w.done:
	case <-timer.C:
		err = errTooLong
	case <-ctx.Done():
		s.host.counts.expired.Add(1)
		err = &wire.CallError{To: to, Method: r.name, Cause: wire.ErrNotExecuted, Detail: wire.NoTurn + ctx.Err().Error(), Ended: wire.EndOf(ctx)}
	}

	return s.leave(w), err
}

// waitingTurns returns the turns that wait for a call, outermost first.
func (r *request) waitingTurns() []link.Link {
	if r.from != nil {
		return r.from.links(r.in)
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
		if a != nil && a.gate.howWaits(waiting.Call, r) != notWaiting {
			return true
		}
	}

	return false
}

// The first call of a queue is tried again with exponential backoff, for as long as it cannot begin.
const (
	firstQueuePause = time.Millisecond
	lastQueuePause  = 200 * time.Millisecond
	// activationPatience is how long the activation of a grain may keep failing before its ordered calls are dropped.
	activationPatience = link.DefaultTimeout
)

// run runs the calls of a queue until none is left, or the queue stops.
func (s *orderedQueues) run(q *orderedQueue) {
	actor.DeepStack()

	returned := false
	defer func() {
		if !returned { // a method has called runtime.Goexit
			s.finish(q, errors.New("the method has ended its goroutine"))
			go s.run(q)
		}
	}()

	pause := firstQueuePause
	var failingSince time.Time
	for call, ok := s.first(q); ok; call, ok = s.first(q) {
		a, v, err := s.runFirst(q, call)
		if err == link.ErrAdvanced || s.finish(q, err) {
			pause = firstQueuePause
			failingSince = time.Time{}
			continue
		}

		if v == ran && failingSince.IsZero() {
			failingSince = time.Now()
		}
		if errors.Is(err, errMethodRemoved) || v == ran && time.Since(failingSince) > activationPatience {
			s.dropFirst(q, err)
			continue
		}

		if err == errEnded && pause == firstQueuePause { // as after a Deactivate, which needs no pause
			s.host.awaitSuccessor(s.host.life, a)
		} else {
			backoff.Sleep(s.host.life, pause)
		}
		pause = backoff.Next(pause, lastQueuePause)
	}

	returned = true
}

var errMethodRemoved = errors.New("this silo's build does not have the method")

// runFirst tries the first call of a queue once, and may run further ones (queued_turns.go). If the call has not begun although the
// verdict is ran, the activation has failed.
func (s *orderedQueues) runFirst(q *orderedQueue, call orderedCall) (*activation, verdict, error) {
	kind := s.host.Kinds[q.id.Kind()].Grain()
	r := request{queue: q}

	ctx := s.prepare(&r, kind, call)
	if ctx == nil {
		return nil, notRun, errMethodRemoved
	}

	a, v, err := s.host.try(ctx, q.id, kind, &r)
	if v == ran && err != nil && err != link.ErrAdvanced {
		s.host.Logger.Debug("an ordered call has failed", "grain", q.id.String(), "method", r.name, "error", err)
	}

	return a, v, err
}

// next is advanceQueue for an ordered call.
func (s *orderedQueues) next(kind *wire.GrainKind, r *request) context.Context {
	call, ok := s.finishAndPeek(r.queue)
	if !ok {
		return nil
	}

	return s.prepare(r, kind, call)
}

// prepare makes r the request of a queued call, and returns its context. That is nil if this build lacks the method.
func (s *orderedQueues) prepare(r *request, kind *wire.GrainKind, call orderedCall) context.Context {
	r.method = kind.Method(call.method)
	if r.method == nil {
		return nil
	}

	info := r.method.Info()
	r.name = info.Name
	r.traits = info.Traits
	r.traits.OneWay = true // The calls may come from a silo whose build has other directives.
	r.what = &encodedCall{method: r.method, args: call.args}

	return wire.WithValues(s.host.life, call.values)
}

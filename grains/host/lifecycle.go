package host

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the end of an activation, which calls HandOver and OnDeactivate. The gate keeps track of its phases. startup.go has the
// beginning.

// Deactivate implements wire.Activation: the activation ends when the turns that run have left.
//
// A transaction that calls the grain again afterwards reaches another activation, and must start over. It would do so for ever. So
// after some attempts, the activation lasts until the transaction has ended.
//
// The framework's own grains, such as the runs of sagas, ask only to save memory. They stay while a call waits for the turn, because
// that call would activate them again.
func (a *activation) Deactivate() {
	const immediateAttempts = 2

	if a.kind.Sealed && a.gate.isAwaited() {
		return
	}

	attempt := a.gate.runningAttempt()
	if attempt.N > immediateAttempts && a.host.attempts.deactivateAfter(attempt, a) {
		return
	}

	a.DeactivateFor(wire.DeactivatedOnRequest)
}

// DeactivateFor implements wire.Activation.
func (a *activation) DeactivateFor(why wire.DeactivationReason) { a.host.deactivateOnRequest(a, why) }

func (h *Host) deactivateOnRequest(a *activation, why wire.DeactivationReason) {
	if a.gate.close() {
		h.counts.requested.Add(1)
		h.stopInBackground(a, string(why))
	}
}

// isAwaited reports whether a call waits for the turn or for the lock.
func (g *gate) isAwaited() bool {
	g.lock()
	defer g.unlock()

	return len(g.waiting) > 0
}

// runningAttempt returns the attempt whose call has the turn, or zero if that is no call in a transaction.
func (g *gate) runningAttempt() commit.Attempt {
	g.lock()
	defer g.unlock()

	for _, t := range g.turns {
		if t.in != nil && t.state&givenUp == 0 {
			return t.in.Holder.Attempt
		}
	}
	return commit.Attempt{}
}

// KeepAlive implements wire.Activation.
func (a *activation) KeepAlive(d time.Duration) { a.gate.keepAlive(a.host.now(), d) }

// ending is why and how an activation ends.
type ending struct {
	why   string          // a wire.DeactivationReason if hooks are called, and otherwise any text for the log
	moves bool            // the grain leaves this silo, and nothing is wrong with its activation
	to    view.SiloID     // the silo that the grain hands its memory to; "" for none
	token uint64          // the fencing token under which the slot is sealed
	seal  sealID          // tells that seal from others under the same token
	in    context.Context // bounds the handover
}

// onDeactivator is a grain that has OnDeactivate.
type onDeactivator interface {
	OnDeactivate(context.Context) error
}

// stop ends the activation. Waiting calls are refused, so that their callers go elsewhere. Running turns finish, and
// the grain is deactivated. Only then may another activation take its place. The error says that ctx ended first, or is
// OnDeactivate's. The first call does all that, and others only wait.
func (a *activation) stop(ctx context.Context, e ending) error {
	first, over := a.gate.beginStop(e.moves)
	if over != nil {
		select {
		case <-over:
		case <-ctx.Done():
			if first {
				// Nobody else completes the end. A suspended iterator would keep its goroutine, and never run its deferred calls.
				go func() {
					<-over
					a.gate.endStreams()
				}()
			}

			return fmt.Errorf("%s still runs a turn: %w", a.id(), ctx.Err())
		}
	}

	if !first {
		return nil
	}
	defer a.markGone()
	defer a.host.table.remove(a)

	a.host.logDeactivated(a, e.why)
	a.gate.endStreams()
	if a.gate.isDropped() || a.gate.impl == nil {
		return nil
	}

	if e.to != "" {
		a.handOver(e)
	}

	off, ok := a.gate.impl.(onDeactivator)
	if !ok || a.gate.isDropped() { // HandOver may still run
		return nil
	}

	bounded, cancel := a.host.idleDeadline.bound(ctx, a.host.life)
	defer cancel()

	return a.runLast(bounded, e, onDeactivateHook, off.OnDeactivate)
}

// markGone lets another activation take the place of this one, and ends what the host keeps for it.
func (a *activation) markGone() {
	a.gate.markGone()
	a.host.timers.end(a)
	a.host.durable.rewritten.end(a)
	a.host.observers.end(a)
	a.host.reportDeactivation(a)
}

// deactivateTime bounds OnDeactivate, as a call without a deadline is bounded.
const deactivateTime = link.DefaultTimeout

// sharedDeadline is one context for all idle grains whose deactivation begins within a moment. A timer for each of a
// million would make the garbage collector run, and delay calls.
type sharedDeadline struct {
	mu     sync.Mutex
	ctx    context.Context
	cancel context.CancelFunc // not called: the context ends by its deadline, or with the host
	made   time.Time
}

// bound bounds ctx by about deactivateTime. The result is shared if ctx is the host's life.
func (d *sharedDeadline) bound(ctx, life context.Context) (context.Context, context.CancelFunc) {
	if ctx != life {
		return context.WithTimeout(ctx, deactivateTime)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if time.Since(d.made) > deactivateTime/1000 {
		d.made = time.Now()
		d.ctx, d.cancel = context.WithTimeout(ctx, deactivateTime)
	}

	return d.ctx, func() {}
}

// runLast runs HandOver or OnDeactivate, in a turn of its own after the last call's.
func (a *activation) runLast(ctx context.Context, e ending, hook wire.Handler, f func(context.Context) error) error {
	ctx = context.WithValue(ctx, wire.DeactivationKey{}, wire.DeactivationReason(e.why))
	t := a.newHookTurn(ctx, hook, inOnDeactivate)

	a.gate.lock()
	a.gate.enterHook(t, 0)
	a.gate.unlock()

	_, err := a.runHook(t, f)

	a.gate.lock()
	a.gate.unlockAndWound(a.gate.leave(t))

	return err
}

// endLost ends an activation whose grant the silo does not hold any more. OnDeactivate is not called: what it would
// save comes too late, because another activation may have begun.
func (a *activation) endLost(in *view.Table) {
	why := fmt.Errorf("in version %d of the membership its slot has another holder, or was acquired anew", in.Number)
	a.gate.fence(why)

	// With that time, retire ends any activation at which nothing runs, waits or is locked, however lately it was used.
	if !a.host.retire(a, math.MaxInt64, why.Error()) { // it is not idle
		a.host.stopInBackground(a, why.Error())
	}
}

// drop ends the activation at once and without OnDeactivate, because the silo has lost the grain. Its turns are fenced, so
// it leaves the table without waiting for them.
func (a *activation) drop(why error) {
	a.gate.lock()
	a.gate.unlockAndWound(a.gate.drop())
	a.gate.revoke(why)
	a.host.table.remove(a)
	a.host.sealing.TryGo(func() { a.host.finish(a, ending{why: why.Error()}) })
}

// endWaits finds cycles among grains that are being deactivated. A call that OnDeactivate makes may wait for the end of
// another activation, whose OnDeactivate may wait in turn. It maps each such activation to the one that it waits for.
type endWaits struct {
	mu    sync.Mutex
	waits map[*activation]*activation
}

// wait notes that a call of t waits for the end of an activation. By is the activation whose OnDeactivate has led to
// the call, or nil. Ok is false if the wait would close a cycle.
func (f *endWaits) wait(t *turn, ended *activation) (by *activation, ok bool) {
	for t != nil && t.traits&inOnDeactivate == 0 {
		t = t.from
	}

	if t == nil {
		return nil, true
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	for next := ended; next != nil; next = f.waits[next] {
		if next == t.activation {
			return nil, false
		}
	}

	if f.waits == nil {
		f.waits = map[*activation]*activation{}
	}

	f.waits[t.activation] = ended
	return t.activation, true
}

// over says that by waits no longer.
func (f *endWaits) over(by *activation) {
	if by != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.waits, by)
	}
}

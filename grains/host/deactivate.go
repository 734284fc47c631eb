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

// This file covers deactivation, which calls HandOver and OnDeactivate. The scheduler keeps track of its phases. startup.go covers
// activation.

// Deactivate implements wire.Activation: the activation ends when its running turns have ended.
//
// A transaction that calls the grain again afterwards reaches another activation, and must start over. It would do so forever. So
// after a few attempts, the deactivation is postponed until the transaction has ended.
//
// The framework's own grains (wire.KindOptions.Sealed), such as the runs of sagas, request deactivation only to save memory. They
// stay active while a call waits for the turn, because that call would activate them again.
func (a *activation) Deactivate() {
	const immediateAttempts = 2

	if a.kind.Sealed && a.scheduler.hasWaiters() {
		return
	}

	attempt := a.scheduler.runningAttempt()
	if attempt.N > immediateAttempts && a.host.attempts.deactivateAfter(attempt, a) {
		return
	}

	a.DeactivateFor(wire.DeactivatedOnRequest)
}

// DeactivateFor implements wire.Activation.
func (a *activation) DeactivateFor(reason wire.DeactivationReason) {
	a.host.deactivateOnRequest(a, reason)
}

func (h *Host) deactivateOnRequest(a *activation, reason wire.DeactivationReason) {
	if a.scheduler.close() {
		h.counts.requested.Add(1)
		h.stopInBackground(a, string(reason))
	}
}

// hasWaiters reports whether a call waits for the turn or for the lock.
func (sched *scheduler) hasWaiters() bool {
	sched.lock()
	defer sched.unlock()

	return len(sched.waiting) > 0
}

// runningAttempt returns the attempt whose call has the turn, or zero if that call is not in a transaction.
func (sched *scheduler) runningAttempt() commit.Attempt {
	sched.lock()
	defer sched.unlock()

	for _, t := range sched.turns {
		if t.branch != nil && t.state&yieldedForCall == 0 {
			return t.branch.Holder.Attempt
		}
	}
	return commit.Attempt{}
}

// KeepAlive implements wire.Activation.
func (a *activation) KeepAlive(d time.Duration) { a.scheduler.keepAlive(a.host.now(), d) }

// stopOptions describes why and how an activation ends.
type stopOptions struct {
	reason      string          // a wire.DeactivationReason if hooks are called, and otherwise any text for the log
	moves       bool            // the grain is leaving this silo, and its activation is healthy
	dest        view.SiloID     // the silo that the grain hands its in-memory state to; "" for none
	token       uint64          // the fencing token under which the slot is sealed for the move (seal.go)
	seal        sealID          // distinguishes that seal from others under the same token
	handoverCtx context.Context // bounds the handover
}

// onDeactivator is a grain that has OnDeactivate.
type onDeactivator interface {
	OnDeactivate(context.Context) error
}

// stop ends the activation. Waiting calls are refused, so that their callers go elsewhere. Running turns finish, and the grain is
// deactivated. Only then may another activation replace it. stop returns an error if ctx ends first, or if OnDeactivate fails.
// The first caller does all this work, and later callers only wait.
func (a *activation) stop(ctx context.Context, opts stopOptions) error {
	first, ready := a.scheduler.beginStop(opts.moves)
	if ready != nil {
		select {
		case <-ready:
		case <-ctx.Done():
			if first {
				// No other goroutine will complete the deactivation. A suspended iterator would keep its goroutine, and never run
				// its deferred calls.
				go func() {
					<-ready
					a.scheduler.endIterators()
				}()
			}

			return fmt.Errorf("%s still runs a turn: %w", a.id(), ctx.Err())
		}
	}

	if !first {
		return nil
	}
	defer a.markTerminated()
	defer a.host.table.remove(a)

	a.host.logDeactivated(a, opts.reason)
	a.scheduler.endIterators()
	if a.scheduler.isKilled() || a.scheduler.impl == nil {
		return nil
	}

	if opts.dest != "" {
		a.handOver(opts)
	}

	hook, ok := a.scheduler.impl.(onDeactivator)
	if !ok || a.scheduler.isKilled() { // HandOver may have been abandoned, and still be running
		return nil
	}

	hookCtx, cancel := a.host.idleDeadline.bound(ctx, a.host.lifeCtx)
	defer cancel()

	return a.runFinalHook(hookCtx, opts, onDeactivateHook, hook.OnDeactivate)
}

// markTerminated lets another activation replace this one, and releases everything that the host keeps for it.
func (a *activation) markTerminated() {
	a.scheduler.markTerminated()
	a.host.timers.end(a)
	a.host.durable.rewritten.end(a)
	a.host.observers.end(a)
	a.host.reportDeactivation(a)
}

// deactivateTimeout limits OnDeactivate. It equals the timeout of a call without a deadline.
const deactivateTimeout = link.DefaultTimeout

// sharedDeadline is one context for all idle grains whose deactivation begins at about the same time. A timer for each of a
// million grains would make the garbage collector run, and delay calls.
type sharedDeadline struct {
	mu        sync.Mutex
	ctx       context.Context
	cancel    context.CancelFunc // not called: the context ends by its deadline, or with the host
	createdAt time.Time
}

// bound returns a child of ctx with a timeout of about deactivateTimeout. The result is shared if ctx is the host's lifeCtx.
func (d *sharedDeadline) bound(ctx, lifeCtx context.Context) (context.Context, context.CancelFunc) {
	if ctx != lifeCtx {
		return context.WithTimeout(ctx, deactivateTimeout)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if time.Since(d.createdAt) > deactivateTimeout/1000 {
		d.createdAt = time.Now()
		d.ctx, d.cancel = context.WithTimeout(ctx, deactivateTimeout)
	}

	return d.ctx, func() {}
}

// runFinalHook runs HandOver or OnDeactivate, in a turn of its own after the last call's turn.
func (a *activation) runFinalHook(ctx context.Context, opts stopOptions, hook wire.Handler, f func(context.Context) error) error {
	ctx = context.WithValue(ctx, wire.DeactivationKey{}, wire.DeactivationReason(opts.reason))
	t := a.newHookTurn(ctx, hook, inOnDeactivate)

	a.scheduler.lock()
	a.scheduler.enterHook(t, 0)
	a.scheduler.unlock()

	_, err := a.runHook(t, f)

	a.scheduler.lock()
	a.scheduler.unlockAndWound(a.scheduler.leave(t))

	return err
}

// endLost ends an activation whose slot the silo no longer holds under the activation's fencing token. OnDeactivate is not called:
// anything that it saved would come too late, because another activation may have begun.
func (a *activation) endLost(membership *view.Table) {
	reason := fmt.Errorf("in version %d of the membership its slot has another holder, or was acquired again", membership.Number)
	a.scheduler.fence(reason)

	// With the maximum time, deactivateIfIdle ends any activation at which nothing is running, waiting or locked, however
	// recently it was used.
	if !a.host.deactivateIfIdle(a, math.MaxInt64, reason.Error()) { // it is not idle
		a.host.stopInBackground(a, reason.Error())
	}
}

// kill ends the activation at once and without OnDeactivate, because the silo has lost the grain. Its turns are fenced, so
// it leaves the table without waiting for them.
func (a *activation) kill(reason error) {
	a.scheduler.lock()
	a.scheduler.unlockAndWound(a.scheduler.kill())
	a.scheduler.fenceTurns(reason)
	a.host.table.remove(a)
	a.host.sealTasks.TryGo(func() { a.host.finish(a, stopOptions{reason: reason.Error()}) })
}

// endWaits finds cycles among grains that are being deactivated. A call that OnDeactivate makes may wait for the end of
// another activation, whose OnDeactivate may wait in turn. It maps each such activation to the one that it waits for.
type endWaits struct {
	mu    sync.Mutex
	waits map[*activation]*activation
}

// wait records that a call of t waits for the end of the activation target. waitingAct is the activation whose OnDeactivate has
// led to the call, or nil. ok is false if the wait would close a cycle.
func (f *endWaits) wait(t *turn, target *activation) (waitingAct *activation, ok bool) {
	for t != nil && t.traits&inOnDeactivate == 0 {
		t = t.callerTurn
	}

	if t == nil {
		return nil, true
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	for next := target; next != nil; next = f.waits[next] {
		if next == t.activation {
			return nil, false
		}
	}

	if f.waits == nil {
		f.waits = map[*activation]*activation{}
	}

	f.waits[t.activation] = target
	return t.activation, true
}

// endWait records that caller has stopped waiting.
func (f *endWaits) endWait(caller *activation) {
	if caller != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.waits, caller)
	}
}

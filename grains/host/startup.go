package host

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file activates a grain. The first call that gets the turn calls the constructor. If there is nothing else to do, it runs
// its method immediately. Otherwise a startup loads the durable state and calls OnActivate and TakeOver, in a hook's turn
// (hooks.go).
//
// That turn is nested in the first call's. So the first call keeps its place, and if it gives up, the startup still has the turn. Other
// calls wait in the scheduler's queue as usual. If the startup fails, they all get its error.

// startup is the activation of a grain while it is in progress.
type startup struct {
	turn   *turn
	cancel context.CancelCauseFunc // called with errEnded if the grain leaves the silo, or there is no capacity for the startup
	done   chan struct{}           // closed when the following fields are set

	// At most one of these fields is set. None is set after errEnded.
	impl     any
	failure  *activationFailure
	fenceErr error // why the silo may not serve the grain
}

// activationFailure is the error with which a waiting call is refused if its grain could not be activated.
type activationFailure struct {
	activation *activation
	cause      error
}

func (f *activationFailure) Error() string { return f.cause.Error() }

// result returns the error for the caller of r.
func (f *activationFailure) result(r *request) (result error) {
	panicked := f.activation.guard("activation", func() error {
		result = wire.NotActivated(f.activation.id(), r.name, f.cause, r.method.ErrorTable())
		return nil
	})
	if panicked != nil { // in a method of the error that OnActivate has returned
		return wire.NotActivated(f.activation.id(), r.name, panicked, nil)
	}

	return result
}

// onActivator is a grain that has OnActivate.
type onActivator interface {
	OnActivate(context.Context) error
}

// activate returns a new instance for the first call, which has the turn t and waits until ctx ends. The method must not be
// called after an error. If retry is true, the error belongs with the outcome notRun. Otherwise it is the call's result.
func (a *activation) activate(ctx context.Context, t *turn, r *request) (impl any, retry bool, err error) {
	impl, saved, err := a.construct()
	if err != nil {
		failure := &activationFailure{a, err}
		a.failActivation(failure)
		return nil, false, failure.result(r)
	}

	_, hasHook := impl.(onActivator)
	_, takesOver := impl.(grains.HandsOver)
	if !hasHook && !takesOver && len(saved) == 0 {
		a.host.handovers.take(a.id(), a.token) // frees what a build with HandOver may have sent
		a.scheduler.setInstance(impl)
		return impl, false, nil
	}

	s := a.newStartup(t)
	a.scheduler.beginStartup(s, t.call)
	t.branch.Waits() // the hook's transactions may be queued behind this attempt for serial execution (see doc.go)
	go a.runStartup(s, impl, saved)

	select {
	case <-s.done:
	case <-link.KeepTray(ctx).Done(): // KeepTray keeps the queue of one-way calls that this call came from open
		a.host.limits.detachStartup(s)
		a.host.counts.expired.Add(1)
		detail := wire.NoTurn + "the grain is still being activated: " + ctx.Err().Error()
		return nil, false, &wire.CallError{To: a.id(), Method: r.name, Cause: wire.ErrNotExecuted, Detail: detail, Ended: ctx.Err()}
	}

	switch {
	case s.fenceErr != nil:
		return nil, false, t.fence(s.fenceErr)
	case s.failure != nil:
		return nil, false, s.failure.result(r)
	case s.impl == nil:
		return nil, true, errEnded
	}

	// The lease may have run out during the wait.
	if _, err := a.mayBegin(a.host.Standing(), r.callerGrant, true); err != nil {
		return nil, true, err
	}

	return s.impl, false, nil
}

// construct calls the constructor, and binds the instance's transactional state. saved are its fields of durable state.
func (a *activation) construct() (impl any, saved []wire.Saved, err error) {
	grain := a.core.NewGrain()
	err = a.guard("activation", func() error {
		impl = a.kind.New(grain)
		return nil
	})
	if err != nil {
		return nil, nil, err
	}

	cells, saved := grain.Fields()

	a.scheduler.lock()
	defer a.scheduler.unlock()
	a.states.bind(a.id(), cells)

	return impl, saved, nil
}

// newStartup returns a startup that inherits the request values of the first call, and nothing else from it.
func (a *activation) newStartup(first *turn) *startup {
	joinsTxn := mutations.Is(mutations.Hook) // a fault that tests inject

	values := wire.WithoutCallKey(first.Context)
	if !joinsTxn {
		values = wire.WithBlock(values, nil)
	}

	timeoutCtx, cancelTimeout := context.WithTimeout(a.host.lifeCtx, a.host.ActivationTimeout)
	ctx, cancel := context.WithCancelCause(timeoutCtx)

	s := &startup{done: make(chan struct{})}
	s.turn = a.newHookTurn(&detachedContext{ctx, values}, activationHook, activating)
	s.cancel = func(reason error) {
		cancel(reason)
		cancelTimeout()
	}

	switch {
	case joinsTxn:
		s.turn.callerTurn = first
		s.turn.branch = first.branch
	case first.branch == nil:
		s.turn.callerTurn = first
	default:
		// The hook may call the grains whose turns belong to the first call's transaction. That is not a deadlock, because
		// woundWaiters makes those turns yield.
		s.turn.chain = slices.DeleteFunc(first.links(first.branch), func(l link.Link) bool { return l.InBlock })
	}

	return s
}

// runStartup completes the activation of a new instance, and lets the waiting calls run or fail.
func (a *activation) runStartup(s *startup, impl any, saved []wire.Saved) {
	defer close(s.done)
	defer s.cancel(nil)

	var started any // the hook may still write it after it was abandoned
	abandoned, err := a.runHook(s.turn, func(ctx context.Context) (err error) {
		started, err = a.startInstance(ctx, impl, saved)
		return err
	})

	var fenceErr error
	if !abandoned {
		fenceErr = s.turn.fenceError()
	}

	switch cause := context.Cause(s.turn.Context); {
	case err == nil && fenceErr == nil:
		s.impl = started
	case cause == errEnded || cause == context.Canceled: // the waiting calls retry
	case fenceErr != nil:
		s.fenceErr = fenceErr
	case cause != nil:
		s.failure = &activationFailure{a, &activationTimeout{a.host.ActivationTimeout, err}}
	default:
		s.failure = &activationFailure{a, err}
	}

	if s.impl == nil {
		a.failActivation(s.failure)
	}
	a.scheduler.endStartup(s, a.host.now())
}

// activationTimeout explains the error of an activation whose deadline has passed.
type activationTimeout struct {
	limit time.Duration
	err   error
}

func (e *activationTimeout) Error() string {
	return fmt.Sprintf("it took longer than %v. Raise Config.ActivationTimeout if that is expected: %v", e.limit, e.err)
}

func (e *activationTimeout) Unwrap() error { return e.err }

// startInstance prepares an instance for its first method. It returns another instance if TakeOver has failed, because TakeOver
// may have left the first instance half changed.
func (a *activation) startInstance(ctx context.Context, impl any, saved []wire.Saved) (any, error) {
	if err := a.loadAndActivate(ctx, impl, saved); err != nil {
		return nil, err
	}

	// The grain's previous silo may have sent the grain's in-memory state (handover.go).
	inMemoryState, sent := a.host.handovers.take(a.id(), a.token)
	receiver, takesOver := impl.(grains.HandsOver)
	if !sent || !takesOver {
		return impl, nil
	}

	err := a.guard("TakeOver", func() error { return receiver.TakeOver(ctx, inMemoryState) })
	if err == nil || ctx.Err() != nil {
		return impl, err
	}
	a.host.Logger.Warn("a grain did not take over the in-memory state of its previous activation, and starts without it",
		slog.String("grain", a.id().String()), slog.Any("error", err))

	impl, saved, err = a.construct()
	if err != nil {
		return nil, err
	}

	return impl, a.loadAndActivate(ctx, impl, saved)
}

// loadAndActivate loads the durable state of an instance, and calls its OnActivate.
func (a *activation) loadAndActivate(ctx context.Context, impl any, saved []wire.Saved) error {
	if err := a.host.durable.load(ctx, a, saved); err != nil {
		return err
	}

	if hook, ok := impl.(onActivator); ok {
		return hook.OnActivate(ctx)
	}

	return nil
}

// failActivation ends an activation that has no instance. The waiting calls get the failure, or retry if that is nil.
func (a *activation) failActivation(failure *activationFailure) {
	a.scheduler.failWaiters(failure)
	if failure != nil && a.isWorker() {
		a.host.failWorkerQueue(failure)
	}

	a.host.stopInBackground(a, "its activation failed")
}

// beginStartup gives the turn to a startup, nested in the turn of the first call.
func (sched *scheduler) beginStartup(s *startup, first commit.CallID) {
	sched.lock()
	defer sched.unlock()

	sched.enterHook(s.turn, first)
	sched.startup = s
	if sched.moving {
		sched.cancelStartupSoon()
	}
}

// endStartup ends the turn of a startup, and stores the instance if the startup has created one.
func (sched *scheduler) endStartup(s *startup, now time.Duration) {
	sched.lock()
	sched.startup = nil
	sched.impl = s.impl
	sched.noteUse(now)

	wounds := sched.leave(s.turn)
	wounds = append(wounds, sched.signal(sched.turnstile.Warm())...) // Warm lets readers share the turn from now on
	sched.checkDrained()
	sched.unlockAndWound(wounds)
}

// cancelStartupSoon cancels a startup after a short grace period, because the grain is leaving this silo. The scheduler is locked.
func (sched *scheduler) cancelStartupSoon() {
	if s := sched.startup; s != nil {
		time.AfterFunc(wire.Grace, func() { s.cancel(errEnded) })
	}
}

// startupDone returns a channel that is closed when the startup has ended, or nil if there is none.
func (sched *scheduler) startupDone() <-chan struct{} {
	sched.lock()
	defer sched.unlock()

	if sched.startup == nil {
		return nil
	}

	return sched.startup.done
}

// failWaiters refuses all calls. Those that wait now are told why.
func (sched *scheduler) failWaiters(failure *activationFailure) {
	sched.lock()
	for _, w := range sched.waiting {
		w.failure = failure
	}

	sched.unlockAndWound(sched.refuseCalls())
}

// A call that a startup makes may take minWoundDelay before the transactions that wait for the startup are wounded (aborted). The
// wounds are repeated with exponential backoff, up to maxWoundDelay.
const (
	minWoundDelay = 25 * time.Millisecond
	maxWoundDelay = time.Second
)

// woundWaiters wounds the transactions that wait for the startup, while a call that the startup has made is slow. That call may wait for
// a turn or a lock that one of them holds, on any silo. The caller calls stop when the call has returned.
func (sched *scheduler) woundWaiters() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for delay := minWoundDelay; backoff.Sleep(ctx, delay); delay = backoff.Next(delay, maxWoundDelay) {
			sched.wound(sched.attemptsBehindStartup())
		}
	}()

	return stop
}

// attemptsBehindStartup returns the attempts that wait for the startup.
func (sched *scheduler) attemptsBehindStartup() (attempts []commit.Attempt) {
	sched.lock()
	defer sched.unlock()

	if sched.startup == nil || sched.startup.turn.branch != nil {
		return nil
	}

	for _, t := range sched.turns {
		if t.branch != nil {
			attempts = append(attempts, t.branch.Holder.Attempt)
		}
	}
	for _, w := range sched.waiting {
		if w.branch != nil {
			attempts = append(attempts, w.branch.Holder.Attempt)
		}
	}

	return attempts
}

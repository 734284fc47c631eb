package host

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A method that returns an iterator runs on a goroutine of its own, in the turns of the calls that ask for elements. wire.Streams
// implements that, and this file has the methods that it needs from the activation. The scheduler keeps the open iterators, so an
// activation with an open iterator is not idle. "Stream" in this file means an open iterator, not a stream of events.
//
// A pull is a call that asks for elements. If its reply is sent while the method is still running, wire.Streams calls Keep. The
// turn then outlasts the call, until the method blocks in yield (turn.holdCount; see activation.leave). Further pulls take no
// turn meanwhile (joinsIterator), because they would wait for the very method that they read from.

// Streams implements wire.StreamHost.
func (a *activation) Streams() *wire.Streams {
	a.host.Meter.pin(a)

	return a.scheduler.openIterators(func() *wire.Streams {
		streams := wire.NewStreams(a.host.ReaderPause, a.expireIterators)
		streams.Room = &a.host.streams // the silo's capacity for open iterators
		return streams
	})
}

// openIterators returns the activation's set of open iterators, which it creates if there is none.
func (sched *scheduler) openIterators(create func() *wire.Streams) *wire.Streams {
	sched.lock()
	defer sched.unlock()

	if sched.streams == nil {
		sched.streams = create()
	}

	return sched.streams
}

// hasOpenIterators reports whether any iterator is open. mu is held, and the scheduler has its busyState.
func (sched *scheduler) hasOpenIterators() bool {
	return sched.streams != nil && sched.streams.Open() > 0
}

// endIterators ends all iterators, after the last turn.
func (sched *scheduler) endIterators() {
	sched.lock()
	streams := sched.streams
	sched.streams = nil
	sched.unlock()

	if streams != nil {
		streams.Close()
	}
}

// EndStreamsWhere calls EndStreamsOf for each principal that matches.
func (h *Host) EndStreamsWhere(matches func(principal string) bool) {
	for _, principal := range h.streams.Readers() {
		if matches(principal) {
			h.EndStreamsOf(principal)
		}
	}
}

// EndStreamsOf ends the iterators that a principal reads. Otherwise its client would resume them in its next session.
func (h *Host) EndStreamsOf(principal string) {
	for _, a := range h.table.all() {
		a.scheduler.lock()
		streams := a.scheduler.streams
		a.scheduler.unlock()

		if streams != nil {
			streams.Revoke(principal)
		}
	}
}

// expireIterators takes a turn to end the iterators whose readers have paused for too long. If it gets no turn, it is called again.
func (a *activation) expireIterators() {
	_, _ = a.run(a.host.lifeCtx, &request{method: hostMethod, name: "the end of an iterator", runner: iteratorExpiry{a}, internal: true})
}

// hostMethod is a placeholder for the method when the host itself takes a turn.
var hostMethod = namedMethod("")

// iteratorExpiry is the runner of expireIterators.
type iteratorExpiry struct{ a *activation }

func (u iteratorExpiry) Run(ctx context.Context, _ any) error {
	u.a.Streams().Expire(ctx)
	return nil
}

// Panicked implements wire.StreamHost.
func (a *activation) Panicked(method string, value any, stack []byte) error {
	a.host.Logger.Error("a grain panicked", slog.String("grain", a.id().String()), slog.String("method", method),
		slog.Any("panic", value), slog.String("stack", string(stack)))
	return &wire.CallError{To: a.id(), Method: method, Cause: wire.ErrPanic, Detail: fmt.Sprint(value)}
}

// Aside implements wire.StreamHost: the turn is yielded while wait runs.
func (a *activation) Aside(ctx context.Context, wait func() error) error {
	t := turnOf(ctx)
	if t == nil || t.activation != a {
		return wait()
	}
	return a.afterWait(ctx, a.scheduler.withoutTurn(ctx, t, wait))
}

// Await implements wire.Waiter: the turn is yielded while wait runs, except in a hook.
func (a *activation) Await(ctx context.Context, wait func(leaving <-chan struct{})) {
	t := turnOf(ctx)
	if t != nil && t.activation != a {
		t = nil
	}

	stopwatchOf(t).pause()
	defer stopwatchOf(t).restart()

	leaving, done := a.scheduler.leaveSignal(t)
	defer done()

	if t == nil {
		wait(leaving)
		return
	}
	_ = a.scheduler.withoutTurn(ctx, t, func() error {
		wait(leaving)
		return nil
	})
}

// Keep implements wire.StreamHost: the method keeps its turn although the call is about to be answered. If an open transaction
// has the id of that call, Keep first waits for the transaction to end. The caller asks for the transaction's outcome by that id,
// and only until it has the reply.
func (a *activation) Keep(ctx context.Context, onFenced func(reason error)) (release func()) {
	t := turnOf(ctx)
	a.scheduler.awaitRootTransaction(t)
	t.flags.set(heldByIterator)
	t.holdCount.Add(1)
	t.cancellable().onFenced.Store(&onFenced)

	if reason := t.fenceError(); reason != nil {
		onFenced(reason)
	}

	return func() {
		t.finish()
		a.leave(t)
	}
}

// joinsIterator reports whether a call that reads an iterator needs no turn: either the method is running in a turn that it has
// kept, or the elements are already available.
func (sched *scheduler) joinsIterator(t *turn, r *request) bool {
	joiner, ok := r.runner.(interface{ Joins(*wire.Streams) bool })
	if !ok || r.branch != nil {
		return false
	}

	sched.lock()
	streams := sched.streams
	serves := sched.phase == serving && sched.impl != nil
	sched.unlock()

	if streams == nil || !serves || !joiner.Joins(streams) {
		return false
	}

	t.state |= pinned // there is nothing to yield
	if r.onAdmitted != nil {
		r.onAdmitted()
	}

	return true
}

// Joins reports whether the call can join an open iterator without a turn. joinsIterator calls it.
func (s *encodedCall) Joins(streams *wire.Streams) bool {
	m, ok := s.method.(interface {
		Joins(streams *wire.Streams, args []byte) bool
	})
	return ok && m.Joins(streams, s.args)
}

// Yielded implements wire.StreamHost: a method must not yield an element while a transaction is open.
func (a *activation) Yielded(ctx context.Context) error {
	t := turnOf(ctx)
	if t == nil || t.openBranch.Load() == nil {
		return nil
	}

	err := &wire.CallError{To: a.id(), Method: t.method.Info().Name, Cause: wire.ErrYieldInBlock}
	t.openBranch.Load().Doom(err) // the transaction can no longer commit
	return err
}

package host

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A method that returns an iterator runs on a goroutine of its own, in the turns of the calls that ask for elements.
// wire.Streams does that. This file has what it needs of the activation. The gate keeps the open iterators, so an
// activation with one is not idle.
//
// A pull is a call that asks for elements. If its reply leaves while the method is still at work, wire.Streams calls Keep.
// The turn then outlasts the call, until the method waits in its yield (turn.kept; see activation.leave). Further pulls
// take no turn meanwhile (joinsStream), because they would wait for the very method that they read.

// Streams implements wire.StreamHost.
func (a *activation) Streams() *wire.Streams {
	a.host.Meter.pin(a)

	return a.gate.openStreams(func() *wire.Streams {
		streams := wire.NewStreams(a.host.ReaderPause, a.endUnread)
		streams.Room = &a.host.streams
		return streams
	})
}

// openStreams returns the activation's streams, which it creates if there are none.
func (g *gate) openStreams(create func() *wire.Streams) *wire.Streams {
	g.lock()
	defer g.unlock()

	if g.streams == nil {
		g.streams = create()
	}

	return g.streams
}

// streaming says whether somebody reads a stream. mu is held, and the gate has its busyState.
func (g *gate) streaming() bool { return g.streams != nil && g.streams.Open() > 0 }

// endStreams ends all streams, after the last turn.
func (g *gate) endStreams() {
	g.lock()
	streams := g.streams
	g.streams = nil
	g.unlock()

	if streams != nil {
		streams.Close()
	}
}

// EndStreamsWhere is EndStreamsOf for some principals.
func (h *Host) EndStreamsWhere(is func(principal string) bool) {
	for _, principal := range h.streams.Readers() {
		if is(principal) {
			h.EndStreamsOf(principal)
		}
	}
}

// EndStreamsOf ends the streams that a principal reads. Its client would go on with them in its next session.
func (h *Host) EndStreamsOf(principal string) {
	for _, a := range h.table.all() {
		a.gate.lock()
		streams := a.gate.streams
		a.gate.unlock()

		if streams != nil {
			streams.Revoke(principal)
		}
	}
}

// endUnread takes a turn to end the streams whose readers have paused for too long. If it gets no turn, it is called again.
func (a *activation) endUnread() {
	_, _ = a.run(a.host.life, &request{method: hostMethod, name: "the end of an iterator", what: streamExpiry{a}, internal: true})
}

// hostMethod stands for a method where the host itself wants a turn.
var hostMethod = namedMethod("")

// streamExpiry is the runner of endUnread.
type streamExpiry struct{ a *activation }

func (u streamExpiry) Run(ctx context.Context, _ any) error {
	u.a.Streams().Expire(ctx)
	return nil
}

// Panicked implements wire.StreamHost.
func (a *activation) Panicked(method string, value any, stack []byte) error {
	a.host.Logger.Error("a grain panicked", slog.String("grain", a.id().String()), slog.String("method", method),
		slog.Any("panic", value), slog.String("stack", string(stack)))
	return &wire.CallError{To: a.id(), Method: method, Cause: wire.ErrPanic, Detail: fmt.Sprint(value)}
}

// Aside implements wire.StreamHost: the turn is given up while wait runs.
func (a *activation) Aside(ctx context.Context, wait func() error) error {
	t := turnOf(ctx)
	if t == nil || t.activation != a {
		return wait()
	}
	return a.afterWait(ctx, a.gate.withoutTurn(ctx, t, wait))
}

// Await implements wire.Waiter: the turn is given up while wait runs, except in a hook.
func (a *activation) Await(ctx context.Context, wait func(leaving <-chan struct{})) {
	t := turnOf(ctx)
	if t != nil && t.activation != a {
		t = nil
	}

	stopwatchOf(t).pause()
	defer stopwatchOf(t).restart()

	leaves, done := a.gate.leaveSignal(t)
	defer done()

	if t == nil {
		wait(leaves)
		return
	}
	_ = a.gate.withoutTurn(ctx, t, func() error {
		wait(leaves)
		return nil
	})
}

// Keep implements wire.StreamHost: the method keeps its turn although the call is about to be answered. If an open block has
// the id of that call, Keep first waits for the block to end. The caller asks for the block's outcome by that id, and only
// until it has the answer.
func (a *activation) Keep(ctx context.Context, lost func(why error)) (release func()) {
	t := turnOf(ctx)
	a.gate.awaitRootTransaction(t)
	t.marks.set(keptByIterator)
	t.kept.Add(1)
	t.cancellable().lost.Store(&lost)

	if why := t.isLost(); why != nil {
		lost(why)
	}

	return func() {
		t.finish()
		a.leave(t)
	}
}

// joinsStream says whether a call of a stream needs no turn: the method is at work in a turn that it has kept, or the
// elements are there.
func (g *gate) joinsStream(t *turn, r *request) bool {
	what, ok := r.what.(interface{ Joins(*wire.Streams) bool })
	if !ok || r.in != nil {
		return false
	}

	g.lock()
	streams := g.streams
	serves := g.phase == serving && g.impl != nil
	g.unlock()

	if streams == nil || !serves || !what.Joins(streams) {
		return false
	}

	t.state |= pinned // there is nothing to give up
	if r.admitted != nil {
		r.admitted()
	}

	return true
}

// Joins is asked by joinsStream.
func (s *encodedCall) Joins(streams *wire.Streams) bool {
	m, ok := s.method.(interface {
		Joins(streams *wire.Streams, args []byte) bool
	})
	return ok && m.Joins(streams, s.args)
}

// Yielded implements wire.StreamHost: a method must not yield an element while a block is open.
func (a *activation) Yielded(ctx context.Context) error {
	t := turnOf(ctx)
	if t == nil || t.opened.Load() == nil {
		return nil
	}

	err := &wire.CallError{To: a.id(), Method: t.method.Info().Name, Cause: wire.ErrYieldInBlock}
	t.opened.Load().Doom(err)
	return err
}

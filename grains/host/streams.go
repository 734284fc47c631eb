package host

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Streams implements wire.StreamHost.
func (a *activation) Streams() *wire.Streams {
	a.lock()
	defer a.unlock()
	if a.streams == nil {
		a.streams = wire.NewStreams(a.host.ReaderPause, a.endUnread)
		a.streams.Room = &a.host.streams
	}
	return a.streams
}

// streaming says whether somebody reads a stream; a.mu is held.
func (a *activation) streaming() bool { return a.streams != nil && a.streams.Open() > 0 }

// EndStreamsOf ends the streams that a principal reads. Its client would go on with them in its next session.
func (h *Host) EndStreamsOf(principal string) {
	if !h.streams.IsRead(principal) {
		return
	}
	for _, a := range h.activations() {
		a.lock()
		streams := a.streams
		if a.unlock(); streams != nil {
			streams.Revoke(principal)
		}
	}
}

// endUnread ends the streams whose readers pause, in a turn. Where it gets none it is called again.
func (a *activation) endUnread() {
	_, _ = a.run(a.host.life, &request{method: hostMethod, name: "the end of an iterator", what: streamExpiry{a}, internal: true})
}

// ownTurn stands for a method where the host itself wants a turn.
var hostMethod wire.Handler = &wire.Method[struct{}, struct{}]{Args: wire.EmptyCodec, Result: wire.EmptyCodec}

type streamExpiry struct{ a *activation }

func (u streamExpiry) Run(ctx context.Context, _ any) error {
	u.a.Streams().Expire(ctx)
	return nil
}

// endStreams ends all streams, after the last turn.
func (a *activation) endStreams() {
	a.lock()
	streams := a.streams
	a.streams = nil
	a.unlock()
	if streams != nil {
		streams.Close()
	}
}

// Panicked implements wire.StreamHost.
func (a *activation) Panicked(method string, value any, stack []byte) error {
	a.host.Logger.Error("a grain panicked", slog.String("grain", a.id().String()), slog.String("method", method),
		slog.Any("panic", value), slog.String("stack", string(stack)))
	return &wire.CallError{To: a.id(), Method: method, Cause: wire.ErrPanic, Detail: fmt.Sprint(value)}
}

// Aside implements wire.StreamHost.
func (a *activation) Aside(ctx context.Context, wait func() error) error {
	t := turnOf(ctx)
	if t == nil || t.activation != a {
		return wait()
	}
	return a.afterWait(ctx, a.withoutTurn(ctx, t, wait))
}

// Await implements wire.Waiter.
func (a *activation) Await(ctx context.Context, wait func(leaving <-chan struct{})) {
	t := turnOf(ctx)
	a.lock()
	leaves, active := a.endSignals().refusing, a.impl != nil
	a.unlock()
	if t == nil || t.activation != a || !active || t.traits&inOnDeactivate != 0 {
		wait(leaves)
		return
	}
	_ = a.withoutTurn(ctx, t, func() error {
		wait(leaves)
		return nil
	})
}

// Keep implements wire.StreamHost. A block that bears the name of the call that is about to be answered has to end
// before: its outcome is asked for by that name, and only until the answer is there.
func (a *activation) Keep(ctx context.Context, lost func(why error)) (release func()) {
	t := turnOf(ctx)
	a.lock()
	for t.marks.has(rootTaken) && t.state&pinned != 0 {
		changed := a.change()
		a.unlock()
		<-changed
		a.lock()
	}
	t.marks.set(rootTaken)
	a.unlock()
	t.kept.Add(1)
	t.cancellable().lost.Store(&lost)
	if why := t.isLost(); why != nil {
		lost(why)
	}
	return func() { a.leave(t) }
}

// joins says whether a call of a stream needs no turn: its method is at work in one that it has, or what is asked for
// is there.
func (a *activation) joinsStream(t *turn, r *request) bool {
	what, ok := r.what.(interface{ Joins(*wire.Streams) bool })
	if !ok || !r.traits.Stream || r.in != nil {
		return false
	}
	a.lock()
	streams := a.streams
	serves := a.phase == serving && a.impl != nil
	a.unlock()
	if streams == nil || !serves || !what.Joins(streams) {
		return false
	}
	t.state |= pinned // there is nothing to give up
	if r.admitted != nil {
		r.admitted()
	}
	return true
}

// Joins is asked by joins.
func (s *encodedCall) Joins(streams *wire.Streams) bool {
	m, ok := s.method.(interface {
		Joins(streams *wire.Streams, args []byte) bool
	})
	return ok && m.Joins(streams, s.args)
}

// Yielded implements wire.StreamHost.
func (a *activation) Yielded(ctx context.Context) error {
	t := turnOf(ctx)
	if t == nil || t.opened.Load() == nil {
		return nil
	}
	err := &wire.CallError{To: a.id(), Method: t.method.Info().Name, Cause: wire.ErrYieldInBlock}
	t.opened.Load().Doom(err)
	return err
}

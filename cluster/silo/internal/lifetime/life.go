package lifetime

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// Life is the lifetime of an incarnation. It lasts from the incarnation's start until Close.
type Life struct {
	ctx       context.Context
	cancel    context.CancelFunc
	idleClock *idle.Clock
	loops     sync.WaitGroup
	closers   []func(context.Context) error // in the order of opening

	abort     context.CancelCauseFunc
	onFailure func(error)
	started   atomic.Bool
	haltOnce  sync.Once
}

// New creates a Life. abort cancels the start of the incarnation, and onFailure stops the silo. idleClock may be nil.
func New(idleClock *idle.Clock, abort context.CancelCauseFunc, onFailure func(error)) *Life {
	ctx, cancel := context.WithCancel(context.Background())
	return &Life{ctx: ctx, cancel: cancel, idleClock: idleClock, abort: abort, onFailure: onFailure}
}

// Context returns a context that is cancelled when the incarnation ends.
func (s *Life) Context() context.Context { return s.ctx }

// Done is shorthand for Context().Done().
func (s *Life) Done() <-chan struct{} { return s.ctx.Done() }

// Err is shorthand for Context().Err().
func (s *Life) Err() error { return s.ctx.Err() }

// End cancels the Context, without waiting for anything.
func (s *Life) End() { s.cancel() }

// Go runs loop in a goroutine. The loop must end when the Context is cancelled. Close waits for it.
func (s *Life) Go(loop func()) { s.loops.Go(loop) }

// Started records that the start has succeeded.
func (s *Life) Started() { s.started.Store(true) }

// Abort ends the start with a cause. It reports whether the start had already succeeded.
func (s *Life) Abort(cause error) (started bool) {
	s.abort(cause)
	return s.started.Load()
}

// Halted returns the error with which Halt has ended the context of a start, or nil.
func Halted(start context.Context) error {
	h, _ := context.Cause(start).(halted)
	return h.error
}

// halted is the cause with which Halt ends a start.
type halted struct{ error }

// Halt ends the silo, or its start, because it cannot continue with this build or this disk.
func (s *Life) Halt(err error) {
	s.haltOnce.Do(func() {
		if s.Abort(halted{err}) {
			s.Fail(err)
		}
	})
}

// Refuse ends the start as Halt does, and does nothing once the start has succeeded.
func (s *Life) Refuse(err error) { s.abort(halted{err}) }

// Fail ends the silo, because it could not keep its guarantees if it continued. It also ends a start that is in progress, which
// might otherwise wait forever for the failed component.
func (s *Life) Fail(err error) {
	s.Refuse(err)
	s.onFailure(err)
}

// Repeat calls f now, and then periodically until the incarnation ends.
func (s *Life) Repeat(interval time.Duration, f func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()

	for s.Err() == nil {
		f()
		select {
		case <-tick.C:
			backoff.Align(tick, interval)
		case <-s.Done():
		}

		s.idleClock.Await(s.Done())
	}
}

// Opened registers a function for Close. Only the goroutine that runs the start may call it.
func (s *Life) Opened(close func(context.Context) error) {
	s.closers = append(s.closers, close)
}

// Close ends the loops, and then closes the components in reverse order of opening. hasLeft reports whether the silo has left its
// cluster gracefully. Only then do components get time beyond the deadline: see closeComponent.
func (s *Life) Close(ctx context.Context, hasLeft func() bool) error {
	s.End()
	s.loops.Wait()
	var errs []error
	grace := totalGrace
	for i := len(s.closers) - 1; i >= 0; i-- {
		used, err := s.closeComponent(ctx, s.closers[i], min(grace, gracePerComponent), hasLeft())
		grace = grace - used
		errs = append(errs, err)
	}

	return errors.Join(errs...)
}

const (
	// gracePerComponent is longer than a component takes to close if it has no work.
	gracePerComponent = 500 * time.Millisecond
	// totalGrace is the total time that Close waits for all components after the deadline.
	totalGrace = time.Second
)

// closeComponent closes one component, and returns how much of its extra time (grace) it has used after the deadline. A silo that
// has left may have spent all its time on handing its work over to other silos. Each component then gets some grace beyond the
// deadline. With an expired context, even an idle component would report that its work was cut off.
func (s *Life) closeComponent(ctx context.Context, closeFunc func(context.Context) error, grace time.Duration, hasLeft bool) (time.Duration, error) {
	deadline, ok := ctx.Deadline()
	// No grace is needed if there is enough time. None is given if the caller has cancelled, or if the silo has not left
	// gracefully.
	if !ok || time.Until(deadline) > grace || errors.Is(ctx.Err(), context.Canceled) || !hasLeft {
		return 0, closeFunc(ctx)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()

	start := time.Now()
	err := closeFunc(ctx)
	return max(0, min(time.Since(start), time.Since(deadline), grace)), err
}

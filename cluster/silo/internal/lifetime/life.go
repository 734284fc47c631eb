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

// Life lasts from the start of an incarnation until it is closed.
type Life struct {
	ctx       context.Context
	end       context.CancelFunc
	idleClock *idle.Clock
	loops     sync.WaitGroup
	closers   []func(context.Context) error // in the order of opening

	abort   context.CancelCauseFunc
	failed  func(error)
	begun   atomic.Bool
	halting sync.Once
}

// New begins a life. abort ends the start of the incarnation, and failed ends the silo. idleClock may be nil.
func New(idleClock *idle.Clock, abort context.CancelCauseFunc, failed func(error)) *Life {
	ctx, end := context.WithCancel(context.Background())
	return &Life{ctx: ctx, end: end, idleClock: idleClock, abort: abort, failed: failed}
}

// Context ends with the incarnation.
func (s *Life) Context() context.Context { return s.ctx }

// Done is that of Context.
func (s *Life) Done() <-chan struct{} { return s.ctx.Done() }

// Err is that of Context.
func (s *Life) Err() error { return s.ctx.Err() }

// End ends Context, and waits for nothing.
func (s *Life) End() { s.end() }

// Go runs a loop that ends with Context. Close waits for it.
func (s *Life) Go(loop func()) { s.loops.Go(loop) }

// Started notes that the start has succeeded.
func (s *Life) Started() { s.begun.Store(true) }

// Abort ends the start with a cause. It says whether the start had succeeded before.
func (s *Life) Abort(cause error) (started bool) {
	s.abort(cause)
	return s.begun.Load()
}

// Halted returns the error with which Halt has ended the context of a start, or nil.
func Halted(start context.Context) error {
	h, _ := context.Cause(start).(halted)
	return h.error
}

// halted is the cause with which Halt ends a start.
type halted struct{ error }

// Halt ends the silo, or its start, because it cannot go on with this build or this disk.
func (s *Life) Halt(err error) {
	s.halting.Do(func() {
		if s.Abort(halted{err}) {
			s.Fail(err)
		}
	})
}

// Refuse ends the start as Halt does, and does nothing once that has succeeded.
func (s *Life) Refuse(err error) { s.abort(halted{err}) }

// Fail ends the silo, because it could not keep its promises if it went on. It also ends a start that is under way,
// which might otherwise wait for the failed part for ever.
func (s *Life) Fail(err error) {
	s.Refuse(err)
	s.failed(err)
}

// Repeat calls f now, and then periodically until the incarnation ends.
func (s *Life) Repeat(every time.Duration, f func()) {
	tick := time.NewTicker(every)
	defer tick.Stop()

	for s.Err() == nil {
		f()
		select {
		case <-tick.C:
			backoff.Align(tick, every)
		case <-s.Done():
		}

		s.idleClock.Await(s.Done())
	}
}

// Opened registers a function for Close. Only the goroutine of the start may call it.
func (s *Life) Opened(close func(context.Context) error) {
	s.closers = append(s.closers, close)
}

// Close ends the loops, and then closes the parts, the last opened first. The function left says whether the silo has left
// its cluster in order. Only then do parts get time beyond the deadline: see closePart.
func (s *Life) Close(ctx context.Context, left func() bool) error {
	s.End()
	s.loops.Wait()
	var errs []error
	grace := graceInAll
	for i := len(s.closers) - 1; i >= 0; i-- {
		used, err := s.closePart(ctx, s.closers[i], min(grace, graceTime), left())
		grace = grace - used
		errs = append(errs, err)
	}

	return errors.Join(errs...)
}

const (
	// graceTime is longer than a part takes to close if it has no work.
	graceTime = 500 * time.Millisecond
	// graceInAll is how long all parts together are waited for after the deadline.
	graceInAll = time.Second
)

// closePart closes one part, and says how much of its grace it has used after the deadline. A silo that has left may have
// spent all its time on handing over. Each part then gets some grace beyond the deadline. With an expired context, even an
// idle part would report that its work was cut off.
func (s *Life) closePart(ctx context.Context, part func(context.Context) error, grace time.Duration, left bool) (time.Duration, error) {
	deadline, ok := ctx.Deadline()
	// No grace is needed if there is time enough. None is given if the caller has cancelled, or the silo has not left in
	// order.
	if !ok || time.Until(deadline) > grace || errors.Is(ctx.Err(), context.Canceled) || !left {
		return 0, part(ctx)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()

	began := time.Now()
	err := part(ctx)
	return max(0, min(time.Since(began), time.Since(deadline), grace)), err
}

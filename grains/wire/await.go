package wire

import (
	"context"
	"time"
)

// This file lets a grain's method wait without blocking its grain. Receive and AwaitNext find the host in the turn's
// context, and give up the turn until the wait is over. If the method returns an iterator, its source (source.go) is told
// before and after the wait, so that the reader gets the elements that were yielded so far.

// Waiter is the host's side of a wait inside a turn. A turn's context has one under WaiterKey.
type Waiter interface {
	// Await calls wait, which must return when leaving is closed: the grain then leaves its silo. Other turns of the grain
	// run meanwhile, unless the turn of ctx cannot be given up. The caller has its turn again when Await returns.
	Await(ctx context.Context, wait func(leaving <-chan struct{}))
}

// WaiterKey is the key of a Waiter.
type WaiterKey struct{}

// waitingStream is the source of an iterator, which is told when its method waits.
type waitingStream interface {
	// beginWait says that the method is about to wait.
	beginWait()
	// endWait says that the method has its turn again. left says that the grain leaves its silo, so no further turn will
	// come.
	endWait(left bool)
}

// StreamKey is the key under which the context of an iterator's method has its waitingStream. A turn's context must have no
// value for it: it may derive from the caller's context, which may be that of another iterator.
type StreamKey struct{}

// Receive is grains.Receive.
func Receive[T any](ctx context.Context, from <-chan T) (v T, ok bool) {
	if ctx.Err() != nil {
		return v, false
	}

	select {
	case v, ok = <-from:
		return v, ok
	default:
	}

	await(ctx, func(leaving <-chan struct{}) (left bool) {
		select {
		case v, ok = <-from:
		case <-ctx.Done():
		case <-leaving:
			left = true
		}

		return left
	})

	return v, ok
}

// await gives up the turn of ctx while it calls wait. wait reports whether it has returned because the grain leaves.
func await(ctx context.Context, wait func(leaving <-chan struct{}) (left bool)) {
	host, _ := ctx.Value(WaiterKey{}).(Waiter)
	// Outside of a turn there is nothing to give up.
	if host == nil {
		_ = wait(nil)
		return
	}

	left := false
	stream, _ := ctx.Value(StreamKey{}).(waitingStream)
	if stream != nil {
		stream.beginWait()
	}

	host.Await(ctx, func(leaving <-chan struct{}) { left = wait(leaving) })
	if stream != nil {
		stream.endWait(left)
	}
}

// AwaitNext calls wait. If ctx is that of an iterator's method, it gives up the turn meanwhile, because other calls of the
// grain may run between elements. Any other method keeps its turn. wait returns true when leaving is closed.
func AwaitNext(ctx context.Context, wait func(leaving <-chan struct{}) (left bool)) {
	if ctx.Value(StreamKey{}) == nil {
		_ = wait(nil)
		return
	}
	await(ctx, wait)
}

// beginWait sends the reader the elements that the current batch has so far, because the wait may be long. A reader in an
// atomic block gets no batch while the method runs: the block must not end before all that was done in it is known.
func (s *source[A, R]) beginWait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.current; !f.inBlock && f.count > 0 {
		s.complete(f)
	}
}

// endWait restarts the time for which the method may keep its turn. It ends the iterator if the grain leaves its silo.
func (s *source[A, R]) endWait(left bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.since = time.Now()
	if left {
		s.abort(errGone)
	}
}

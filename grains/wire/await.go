package wire

import (
	"context"
	"time"
)

// This file lets a grain's method wait without blocking its grain. Receive and AwaitNext find the host in the turn's context, and
// release the turn until the wait is over. If the method returns an iterator, its producer (the grain's side of the iterator, in
// stream_producer.go) is notified before and after the wait, so that the reader gets the elements that have been yielded so far.

// Waiter is the host's side of a wait inside a turn. A turn's context has one under WaiterKey.
type Waiter interface {
	// Await calls wait, which must return when leaving is closed, because the grain is then leaving its silo. Other turns of the
	// grain run in the meantime, unless the turn of ctx cannot be released. The caller holds its turn again when Await returns.
	Await(ctx context.Context, wait func(leaving <-chan struct{}))
}

// WaiterKey is the context key of a Waiter.
type WaiterKey struct{}

// waitingStream is the producer of an iterator, which is notified when its method waits.
type waitingStream interface {
	// beginWait is called when the method is about to wait.
	beginWait()
	// endWait is called when the method holds its turn again. left is true if the grain is leaving its silo, so that no further
	// turn will follow.
	endWait(left bool)
}

// StreamKey is the key of the waitingStream in the context of a method that returns an iterator. A turn's context must hide any
// inherited value for this key: it may derive from the caller's context, which may belong to another iterator.
type StreamKey struct{}

// Receive is grains.Receive.
func Receive[T any](ctx context.Context, ch <-chan T) (v T, ok bool) {
	if ctx.Err() != nil {
		return v, false
	}

	select {
	case v, ok = <-ch:
		return v, ok
	default:
	}

	await(ctx, func(leaving <-chan struct{}) (left bool) {
		select {
		case v, ok = <-ch:
		case <-ctx.Done():
		case <-leaving:
			left = true
		}

		return left
	})

	return v, ok
}

// await releases the turn of ctx while it calls wait. wait reports whether it returned because the grain is leaving its silo.
func await(ctx context.Context, wait func(leaving <-chan struct{}) (left bool)) {
	host, _ := ctx.Value(WaiterKey{}).(Waiter)
	// Outside of a turn there is no turn to release.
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

// AwaitNext calls wait. If ctx belongs to a method that returns an iterator, it releases the turn in the meantime, because other
// calls of the grain may run between elements. Any other method keeps its turn. wait returns true when leaving is closed.
func AwaitNext(ctx context.Context, wait func(leaving <-chan struct{}) (left bool)) {
	if ctx.Value(StreamKey{}) == nil {
		_ = wait(nil)
		return
	}
	await(ctx, wait)
}

// beginWait sends the elements of the current batch to the reader, because the wait may be long. A reader in a transaction gets
// no batch while the method runs: the transaction must not end before all of its operations are known.
func (s *producer[A, R]) beginWait() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if pending := s.current; !pending.inTransaction && pending.count > 0 {
		s.complete(pending)
	}
}

// endWait restarts the period during which the method may keep its turn. It ends the iterator if the grain is leaving its silo.
func (s *producer[A, R]) endWait(left bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.turnStart = time.Now()
	if left {
		s.abort(errGrainGone)
	}
}

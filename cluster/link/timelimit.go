package link

import (
	"context"
	"sync/atomic"
	"time"
)

// TimeLimit is a context like that of [context.WithDeadlineCause], but starts its timer only when somebody calls Done. Queued
// one-way calls (oneway_batch.go), the attempts of background work and HTTP calls run a grain's method under it. Most such methods never
// wait, and a timer would cost more than they do. Its creator must call Cancel.
//
// If nobody has called Done or Err between Cancel and the deadline, Err may report the deadline and not the cancellation.
type TimeLimit struct {
	Parent context.Context
	At     time.Time
	Cause  error // may be nil

	cancelled atomic.Bool
	timed     atomic.Pointer[timedContext]
}

type timedContext struct {
	context.Context
	cancel context.CancelFunc
}

// withTimer returns a context that ends by itself when l does.
func (l *TimeLimit) withTimer() context.Context {
	if l.timed.Load() == nil {
		t := &timedContext{}
		t.Context, t.cancel = context.WithDeadlineCause(l.Parent, l.At, l.Cause)

		// The loser of a race cancels its own context. Cancel sets cancelled and then reads timed, and this does the reverse, so
		// one of the two cancels the winner's.
		if !l.timed.CompareAndSwap(nil, t) || l.cancelled.Load() {
			t.cancel()
		}
	}

	return l.timed.Load()
}

// Cancel ends the context.
func (l *TimeLimit) Cancel() {
	l.cancelled.Store(true)
	if t := l.timed.Load(); t != nil {
		t.cancel()
	}
}

// Deadline implements context.Context.
func (l *TimeLimit) Deadline() (time.Time, bool) {
	if at, ok := l.Parent.Deadline(); ok && at.Before(l.At) {
		return at, true
	}
	return l.At, true
}

// Done implements context.Context.
func (l *TimeLimit) Done() <-chan struct{} { return l.withTimer().Done() }

// Err implements context.Context.
func (l *TimeLimit) Err() error {
	if l.timed.Load() == nil && !l.cancelled.Load() && l.Parent.Err() == nil && time.Until(l.At) > 0 {
		return nil
	}
	return l.withTimer().Err()
}

// Value implements context.Context.
func (l *TimeLimit) Value(key any) any {
	if t := l.timed.Load(); t != nil {
		return t.Value(key) // context.Cause and child contexts find the real context through Value
	}
	return l.Parent.Value(key)
}

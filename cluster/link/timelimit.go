package link

import (
	"context"
	"sync/atomic"
	"time"
)

// TimeLimit is a context like that of [context.WithDeadlineCause]. It starts its timer only when somebody waits for it.
// A short method does not, and the timer would cost more than its turn.
type TimeLimit struct {
	Parent context.Context
	At     time.Time
	Cause  error // may be nil

	over  atomic.Bool
	timed atomic.Pointer[timedContext]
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
		if !l.timed.CompareAndSwap(nil, t) || l.over.Load() {
			t.cancel()
		}
	}
	return l.timed.Load()
}

// Cancel ends the context.
func (l *TimeLimit) Cancel() {
	l.over.Store(true)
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
	if l.timed.Load() == nil && !l.over.Load() && l.Parent.Err() == nil && time.Until(l.At) > 0 {
		return nil
	}
	return l.withTimer().Err()
}

// Value implements context.Context.
func (l *TimeLimit) Value(key any) any {
	if t := l.timed.Load(); t != nil {
		return t.Value(key) // package context looks for the one that is cancelled
	}
	return l.Parent.Value(key)
}

package host

import (
	"context"
	"sync/atomic"
	"time"
)

// tryLimit is a context that ends with errTimeout at a deadline. It starts its timer only when somebody asks whether it has
// ended. A short method does not ask, and the timer would cost more than its turn.
type tryLimit struct {
	turn     context.Context
	deadline time.Time
	timed    atomic.Pointer[timedContext]
}

type timedContext struct {
	context.Context
	stop context.CancelFunc
}

func (l *tryLimit) start() context.Context {
	if l.timed.Load() == nil {
		timed := &timedContext{}
		timed.Context, timed.stop = context.WithDeadlineCause(l.turn, l.deadline, errTimeout)
		if !l.timed.CompareAndSwap(nil, timed) {
			timed.stop()
		}
	}
	return l.timed.Load()
}

// stop ends the context. One that is started later ends with the turn.
func (l *tryLimit) stop() {
	if timed := l.timed.Load(); timed != nil {
		timed.stop()
	}
}

func (l *tryLimit) Deadline() (time.Time, bool) { return l.start().Deadline() }
func (l *tryLimit) Done() <-chan struct{}       { return l.start().Done() }
func (l *tryLimit) Err() error                  { return l.start().Err() }

func (l *tryLimit) Value(key any) any {
	if timed := l.timed.Load(); timed != nil {
		return timed.Value(key) // context.Cause and contexts below look for the one that is cancelled
	}
	return l.turn.Value(key)
}

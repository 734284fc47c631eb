package link

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// letter is a one-way call in a tray, and the context that it is made under.
type letter struct {
	by       view.Grant
	to       wire.ID
	inv      wire.Invocation
	size     int
	deadline time.Time
	values   *wire.Values

	tray  *tray
	next  *letter
	since uint32 // the sweeps before it came

	over  atomic.Bool
	timed atomic.Pointer[timedContext] // most calls never wait, and need no timer
}

type timedContext struct {
	context.Context
	cancel context.CancelFunc
}

func (l *letter) deliver() {
	o := l.tray.outbox
	err := ErrTold // stays if the method ends the goroutine
	defer func() {
		l.over.Store(true)
		if t := l.timed.Load(); t != nil {
			t.cancel()
		}
		o.End(l.to, l.size, err)
	}()
	if err = o.Deliver(wire.WithValues(l, l.values), l.by, l.to, l.inv); err != nil {
		err = o.failed(l.to, l.inv.Method().Info().Name, err)
	}
}

// withTimer returns a context that ends by itself when the letter does.
func (l *letter) withTimer() context.Context {
	if l.timed.Load() == nil {
		t := &timedContext{}
		t.Context, t.cancel = context.WithDeadline(l.tray.outbox.Life(), l.deadline)
		if !l.timed.CompareAndSwap(nil, t) || l.over.Load() {
			t.cancel()
		}
	}
	return l.timed.Load()
}

func (l *letter) Deadline() (time.Time, bool) { return l.deadline, true }

// Done closes the tray, because its caller is about to wait: perhaps for a call that stands behind this one.
func (l *letter) Done() <-chan struct{} {
	if !l.over.Load() {
		l.tray.close()
	}
	return l.withTimer().Done()
}

func (l *letter) Err() error {
	if l.timed.Load() == nil && !l.over.Load() && l.tray.outbox.Life().Err() == nil && time.Until(l.deadline) > 0 {
		return nil
	}
	return l.withTimer().Err()
}

// Value lets package context find the context that is cancelled.
func (l *letter) Value(key any) any {
	if t := l.timed.Load(); t != nil {
		return t.Value(key)
	}
	return nil
}

// KeepTray returns a context that ends with ctx, for the wait for a grain's turn. That wait closes no tray: the calls
// behind would have to wait too.
func KeepTray(ctx context.Context) context.Context {
	if l, ok := wire.BeforeValues(ctx).(*letter); ok {
		return l.withTimer()
	}
	return ctx
}

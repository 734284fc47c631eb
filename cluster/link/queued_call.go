package link

import (
	"context"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A call in a oneWayQueue (oneway_queue.go) is also the context that its method gets. So the queue learns when the method is
// about to wait, because the method calls Done.

// queuedCall is a one-way call in a oneWayQueue, and the context that it is made under.
type queuedCall struct {
	TimeLimit
	by     view.Grant
	to     wire.ID
	inv    wire.Invocation
	size   int
	values *wire.Values

	queue *oneWayQueue
	next  *queuedCall
	since uint32 // queueShard.sweeps when it was queued
}

// deliver makes the call, and gives its room in the outbox back.
func (l *queuedCall) deliver() {
	o := l.queue.outbox
	err := ErrTold // stays if the method ends the goroutine
	defer func() {
		l.Cancel()
		o.End(l.to, l.size, err)
	}()
	if err = o.Deliver(wire.WithValues(l, l.values), l.by, l.to, l.inv); err != nil {
		err = o.failed(l.to, l.inv.Method().Info().Name, err)
	}
}

// Done closes the queue, because its caller is about to wait: perhaps for a call that stands behind this one.
func (l *queuedCall) Done() <-chan struct{} {
	if !l.over.Load() {
		l.queue.close()
	}
	return l.TimeLimit.Done()
}

// KeepTray returns a context that ends with ctx, for the wait for a grain's turn. Waiting on it does not close the queue of
// one-way calls (the tray) that ctx's call came from: the calls behind would have to wait for the turn too.
func KeepTray(ctx context.Context) context.Context {
	if l, ok := wire.BeforeValues(ctx).(*queuedCall); ok {
		return l.withTimer()
	}
	return ctx
}

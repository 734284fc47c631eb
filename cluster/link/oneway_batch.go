package link

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has the worker's side of a queue of one-way calls (oneway_queue.go). The worker is the goroutine that runs the queue's
// calls, one after another. A method that is about to wait calls Done on its context, and the context then notifies the queue. A
// call that ends with ErrTold is counted neither as delivered nor as failed.

// Batch is a worker's position in a queue of one-way calls. The worker passes each call to Outbox.Deliver, which may go on to the
// following calls with [Batch.Next]. Only the worker's goroutine may use it.
type Batch struct {
	queue *oneWayQueue
	call  *queuedCall // the current call, or nil

	// baseCtx is the context of the current call without its values, and ctx is the same context with them.
	baseCtx *queuedContext
	ctx     context.Context
}

// ErrAdvanced is what Outbox.Deliver returns after [Batch.Next] if it has not begun the call that follows.
var ErrAdvanced = errors.New("the queue has gone on to a call that has not begun")

// BatchOf returns the batch of the call for which Outbox.Deliver has received ctx, or nil if the call has a goroutine of its own.
func BatchOf(ctx context.Context) *Batch {
	if c, ok := wire.BeforeValues(ctx).(*queuedContext); ok {
		return c.batch
	}

	return nil
}

// Next counts the current call as delivered, and returns the one that follows. The result of Outbox.Deliver is then that call's,
// or ErrAdvanced. inv is nil if no call follows, or if its context has ended.
func (b *Batch) Next() (ctx context.Context, by view.Grant, inv wire.Invocation) {
	previousValues := b.call.values
	b.finish(nil)
	if b.call == nil {
		return nil, by, nil
	}

	// Calls share a context until one of them waits on it.
	if b.call.values != previousValues || b.call.deadline != b.baseCtx.At || b.baseCtx.timed.Load() != nil {
		b.renewContext()
	}

	// Only a call's own deadline is checked, because queueShard.sweep closes the queue long before the default deadline.
	if b.baseCtx.Parent.Err() != nil || b.call.hasDeadline && time.Until(b.call.deadline) <= 0 {
		return nil, by, nil
	}

	return b.ctx, b.call.grant, b.call.inv
}

// deliverAll runs the calls of a queue until the queue is empty or closed.
func (b *Batch) deliverAll(queue *oneWayQueue) {
	b.queue = queue
	b.claim()

	for b.call != nil {
		b.renewContext()

		err := queue.outbox.Deliver(b.ctx, b.call.grant, queue.to, b.call.inv)
		b.baseCtx.Cancel()
		if err != ErrAdvanced {
			b.finish(err)
		}
	}
}

func (b *Batch) renewContext() {
	if b.baseCtx != nil && !b.baseCtx.cancelled.Load() {
		b.baseCtx.Cancel()
	}

	b.baseCtx = &queuedContext{TimeLimit: TimeLimit{Parent: b.queue.outbox.Life(), At: b.call.deadline}, queue: b.queue, batch: b}
	b.ctx = wire.WithValues(b.baseCtx, b.call.values)
}

// finish counts the outcome of the current call, and goes on to the next.
func (b *Batch) finish(err error) {
	b.queue.outbox.endQueued(b.queue.to, b.call, err)

	// The arguments no longer count against the outbox's bound, so the batch must not keep them.
	b.call.inv = nil
	b.call.values = nil

	b.claim()
}

// claim takes the first call that has not begun, and makes it the current call.
func (b *Batch) claim() {
	b.call = nil

	for calls := b.queue.calls; ; {
		i := calls.claimed.Add(1) - 1
		if i < int64(len(calls.batch)) {
			b.call = &calls.batch[i]
			return
		}

		if !b.queue.refill() {
			return
		}
	}
}

// abandon cleans up if a method has ended the worker's goroutine.
func (b *Batch) abandon() {
	if b.call != nil {
		b.baseCtx.Cancel()
		b.queue.outbox.endQueued(b.queue.to, b.call, ErrTold)
		b.queue.close()
	}
}

// deliverAlone runs a call whose queue has closed.
func (o *Outbox) deliverAlone(to wire.ID, call queuedCall) {
	limit := &TimeLimit{Parent: o.Life(), At: call.deadline}

	err := ErrTold // kept if the method ends the goroutine with runtime.Goexit
	defer func() {
		limit.Cancel()
		o.endQueued(to, &call, err)
	}()

	err = o.Deliver(wire.WithValues(limit, call.values), call.grant, to, call.inv)
}

// endQueued counts the outcome of a call, and releases the capacity that it had reserved in the outbox.
func (o *Outbox) endQueued(to wire.ID, call *queuedCall, err error) {
	if err != nil && err != ErrTold {
		err = o.logFailure(to, call.inv.Method().Info().Name, err)
	}

	o.End(to, call.size, err)
}

// queuedContext is the context of calls that a worker runs.
type queuedContext struct {
	TimeLimit
	queue *oneWayQueue
	batch *Batch
}

// Done closes the queue, because its caller is about to wait: perhaps for a call that is queued behind this one.
func (c *queuedContext) Done() <-chan struct{} {
	if !c.cancelled.Load() {
		c.queue.close()
	}

	return c.TimeLimit.Done()
}

// KeepTray returns a context that ends with ctx, for use while waiting for a grain's turn. Waiting on it does not close the queue
// of one-way calls (the tray) that ctx's call came from, because the calls behind it would have to wait for the turn too.
func KeepTray(ctx context.Context) context.Context {
	if c, ok := wire.BeforeValues(ctx).(*queuedContext); ok {
		return c.withTimer()
	}

	return ctx
}

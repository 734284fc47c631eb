package stream

import (
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file batches the events of a key. When a queue has a backlog, the call with its first event also carries the next ones, as
// a wire.Series. The grain's silo runs as many of them as it chooses, each in its own turn, and reports how many have succeeded.
// No event waits for a batch to fill. The goroutine of the queue (deliverKey in partition.go) runs this code.

// The limits of a batch.
const (
	// initialBatchLen is how many additional events a new queue sends with its first event. After that it sends about twice as
	// many as the grain last handled, up to maxBatchLen.
	initialBatchLen, maxBatchLen = 16, 64
	// batchBytes is less than queueBytes, so a queue that is evicted from the window (tracker.go) keeps the events that are in
	// flight.
	batchBytes = queueBytes / 2
)

// attempt calls the method with e, the first event of a queue, and perhaps with a batch of the next ones. It removes from the
// queue the events that have succeeded before the last one that ran. It returns that last event, which is now the first of the
// queue, and its outcome. known is false if the build of the grain's silo lacks the method.
func (f *partitionDelivery) attempt(grainID wire.ID, q *keyQueue, e wire.Event) (_ wire.Event, known bool, err error) {
	batch, last := f.batchOf(q)

	// A call that waits for its grain to move must stop waiting when this partition moves: the grain's move may be waiting for
	// this partition.
	engine := wire.InBackground(wire.Of(f.Caller), wire.Background{Timeout: f.limits.Timeout, Series: batch}, func() error {
		if !f.ownsPartition() {
			return errTakenOver
		}
		return nil
	})

	// The call of a batch has no request values of its own. A silo of release 0.5 would apply them to all events of the batch.
	ctx, args := f.callCtx, f.argsOf(e)
	if batch == nil {
		ctx = wire.WithValues(ctx, e.Values)
	} else {
		args.Values = e.Values
	}

	f.inFlight.Add(1)
	known, err = wire.Call(ctx, wire.NewRef(wire.NewCaller(engine), grainID.Kind(), grainID.Key()), f.deliverer.method, args)
	f.inFlight.Add(-1)

	if batch == nil {
		return e, known, err
	}

	succeeded := int(batch.Passed.Load())
	// Adapt the length if the grain has stopped early, or has handled a batch of the full length. A batch of less than
	// q.batchLen events that was handled completely gives no information. batch.Args excludes the first event, and succeeded
	// excludes the last event that ran, so the two counts are equal if all events have run.
	if succeeded < len(batch.Args) || succeeded == q.batchLen {
		q.batchLen = min(2*succeeded+1, maxBatchLen)
	}
	if err != nil || !known { // without a reply, any event of the batch may be the cause
		q.unbatchedUpTo = last
	}

	if succeeded > 0 {
		f.delivered.Add(int64(succeeded))
		f.update(func() {
			for range succeeded {
				f.tracker.pop(q)
				e, _ = f.tracker.first(q)
			}
		})
	}

	return e, known, err
}

// batchOf returns the events to send with the first event of a queue, or nil, and the position of the last of them. A method
// with a single attempt gets no batch: a lost reply would turn the first event into a dead letter, and repeat the others.
func (f *partitionDelivery) batchOf(q *keyQueue) (_ *wire.Series, last uint64) {
	f.mu.Lock()
	loaded := q.loaded // only this goroutine changes these elements

	// After a failure, events are sent one by one, so that each attempt is counted against the right event.
	alone := len(loaded) == 1 || q.attempts > 0 || q.warning != nil || loaded[0].Position <= q.unbatchedUpTo
	f.mu.Unlock()

	// A SeriesTime of 0, the time that a grain may spend on one batch, disables batching.
	if alone || f.maxAttempts() == 1 || tuning.Get().SeriesTime == 0 {
		return nil, 0
	}

	if q.batchLen == 0 {
		q.batchLen = initialBatchLen
	}

	loaded = loaded[:min(len(loaded), 1+q.batchLen)]
	args := make([][]byte, 0, len(loaded))
	buf := make([]byte, 0, 48*len(loaded)) // enough for small events
	budget := min(batchBytes, f.events.MaxMessage()/2)
	for i, e := range loaded {
		budget -= eventSize(e) + len(f.Handler.method)
		if budget < 0 {
			break
		}

		if start := len(buf); i > 0 {
			next := f.argsOf(e)
			next.Values = e.Values
			buf = deliveryCodec.Append(buf, next)
			args = append(args, buf[start:])
			last = e.Position
		}
	}

	if len(args) == 0 {
		return nil, 0
	}

	return &wire.Series{Args: args}, last
}

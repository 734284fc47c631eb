package stream

import (
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file batches the events of a key. When a queue has a backlog, the call with its first event also carries the next
// ones, as a wire.Series. The grain's silo runs as many as it likes, each in its own turn, and says how many have succeeded.
// No event waits for a series to fill. The goroutine of the queue (deliverKey in part.go) runs this code.

// The bounds of a series.
const (
	// usualSeries is how many a new queue sends along. Then it is about twice what the grain took last, up to longestSeries.
	usualSeries, longestSeries = 16, 64
	// seriesBytes is less than queueBytes, so a queue that falls behind keeps the events that are on their way.
	seriesBytes = queueBytes / 2
)

// try calls the method with e, the first event of a queue, and perhaps with a series of the next ones. It removes from the
// queue the events that have succeeded before the last one that ran. It returns that last event, which is now the first of
// the queue, and its outcome. known is false if the build of the grain's silo lacks the method.
func (f *partDelivery) try(to wire.ID, q *keyQueue, e wire.Event) (_ wire.Event, known bool, err error) {
	series, last := f.seriesOf(q)

	// A call that waits for its grain to move must not wait on: that move may wait for this part.
	engine := wire.InBackground(wire.Of(f.Caller), wire.Background{Timeout: f.limits.Timeout, Series: series}, func() error {
		if !f.holds() {
			return errSuccessor
		}
		return nil
	})

	// The call of a series has no values of its own. A silo of release 0.5 would give them to all its events.
	ctx, args := f.life, f.argsOf(e)
	if series == nil {
		ctx = wire.WithValues(ctx, e.Values)
	} else {
		args.Values = e.Values
	}

	f.trying.Add(1)
	known, err = wire.Call(ctx, wire.NewRef(wire.NewCaller(engine), to.Kind(), to.Key()), f.deliverer.method, args)
	f.trying.Add(-1)

	if series == nil {
		return e, known, err
	}

	passed := int(series.Passed.Load())
	// Adapt the length if the grain has stopped early, or has taken a series of the full length. A shorter one that was
	// taken whole says nothing. series.Args lacks the first event, and passed lacks the last that ran, so they are equal if
	// all have run.
	if passed < len(series.Args) || passed == q.series {
		q.series = min(2*passed+1, longestSeries)
	}
	if err != nil || !known { // without an answer, any of them may be the cause
		q.aloneUpTo = last
	}

	if passed > 0 {
		f.delivered.Add(int64(passed))
		f.change(func() {
			for range passed {
				f.tracker.end(q)
				e, _ = f.tracker.first(q)
			}
		})
	}

	return e, known, err
}

// seriesOf returns the events that travel with the first event of a queue, or nil, and the position of the last of them. A
// method with one try gets no series: a lost answer would make a dead letter of the first event, and repeat the others.
func (f *partDelivery) seriesOf(q *keyQueue) (_ *wire.Series, last uint64) {
	f.mu.Lock()
	loaded := q.loaded // only this goroutine changes these elements

	// After a failure, events travel alone, so that each try counts for the right one.
	alone := len(loaded) == 1 || q.tries > 0 || q.trouble != nil || loaded[0].Position <= q.aloneUpTo
	f.mu.Unlock()
	if alone || f.mostTries() == 1 || tuning.Get().SeriesTime == 0 {
		return nil, 0
	}

	if q.series == 0 {
		q.series = usualSeries
	}

	loaded = loaded[:min(len(loaded), 1+q.series)]
	args := make([][]byte, 0, len(loaded))
	all := make([]byte, 0, 48*len(loaded)) // enough for small events
	room := min(seriesBytes, f.events.MaxMessage()/2)
	for i, e := range loaded {
		room -= cost(e) + len(f.Handler.method)
		if room < 0 {
			break
		}

		if from := len(all); i > 0 {
			next := f.argsOf(e)
			next.Values = e.Values
			all = broughtCodec.Append(all, next)
			args = append(args, all[from:])
			last = e.Position
		}
	}

	if len(args) == 0 {
		return nil, 0
	}

	return &wire.Series{Args: args}, last
}

package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// bounds returns how many of the writes at the level One a read from the tick readAt shows at least, and at most.
func (w *world) bounds(writes []*operation, readAt int64) (least, most int64) {
	for _, o := range writes {
		if o.succeededBefore(readAt) && !w.mayBeLost(o) {
			least++
		}
		if o.outcome() != failed {
			most++
		}
	}

	return least, most
}

// doOnce repeats a change of a counter while its outcome is unknown, as the manual does.
func (w *world) doOnce(o *operation, change func(ctx context.Context, c grains.Caller, once *variable.Once) error) {
	var once variable.Once
	at := w.main.anyPlace()
	r := func(ctx context.Context, c grains.Caller) error { return change(ctx, c, &once) }
	err := w.attempt(at, o, r)
	for retries := 0; retries < 4 && errors.Is(err, grains.ErrUnknown); retries++ {
		time.Sleep(upTo(time.Second))
		err = w.attempt(at, o, r)
	}

	w.finish(o, at.name, err)
}

// startCounters counts with AddOnce. With processes, it also takes counters across the threshold of an invariant.
func startCounters(w *world) workload {
	hits := w.writesByKey()
	for _, key := range w.keys() {
		w.survivorChecks.add(func(ctx context.Context) {
			if shown, err := app.Hits.At(w.main.client, key).Value(ctx); err == nil {
				noteSurvivingCounts(hits[key].all(), shown)
			}
		})
	}

	w.repeat(2, 200*time.Millisecond, func() {
		key := pick(w.keys()...)
		o := w.begin("count %s", key)
		hits[key].add(o)
		w.doOnce(o, func(ctx context.Context, c grains.Caller, once *variable.Once) error {
			return app.Hits.At(c, key).AddOnce(ctx, once, 1)
		})
	})

	var ballots list[*operation]
	if w.hasProcesses() {
		w.repeat(1, time.Second, func() {
			o := w.begin("vote")
			ballots.add(o)
			w.do(o, func(ctx context.Context, c grains.Caller) error {
				return app.Votes.At(c, o.id).Add(variable.WithLevel(ctx, variable.Majority), app.Quorum)
			})
		})
	}

	counted := w.checkedBy("counters", func(ctx context.Context, c grains.Caller, readAt int64) error {
		for key, writes := range hits {
			least, most := w.bounds(writes.all(), readAt)
			if n, err := app.Hits.At(c, key).Value(ctx); err != nil || n < least || n > most {
				return cmp.Or(err, fmt.Errorf("%s is %d, and should be between %d and %d", key, n, least, most))
			}
		}

		return nil
	})

	return workload{checkRestored: counted.checkRestored, check: func() {
		counted.check()
		w.everywhere("counters", func(ctx context.Context, c grains.Caller) error {
			for key := range hits {
				here, err := app.Hits.At(c, key).Value(ctx)
				there, clientErr := app.Hits.At(w.main.client, key).Value(ctx)
				if err != nil || clientErr != nil || here != there {
					return cmp.Or(err, clientErr, fmt.Errorf("%s is %d here, and %d at the client", key, here, there))
				}
			}

			return nil
		})

		w.awaitEffects("processes", &ballots, &app.Crossed)
	}}
}

// stockBatch is the amount of one supply. A take has the amount 1.
const stockBatch = 4

// stockBounds returns the least and the greatest value of the bounded counter for a read from the tick readAt. The greatest is
// negative if more was taken than supplied.
func (w *world) stockBounds(supplies, takes []*operation, readAt int64) (least, most int64) {
	leastIn, mostIn := w.bounds(supplies, readAt)
	leastOut, mostOut := w.bounds(takes, readAt)

	return stockBatch*leastIn - mostOut, stockBatch*mostIn - leastOut
}

// takenSinceDiskLoss counts the acknowledged takes for the check during the faults. It leaves the survivors to the final check,
// because a silo with a damaged disk may not have noticed yet that the others have takes which it has discarded.
func takenSinceDiskLoss(w *world, takes []*operation) (taken int64) {
	for _, o := range takes {
		if o.outcome() == succeeded && o.id > w.diskLostAt.Load() {
			taken++
		}
	}

	return taken
}

// startStock takes from a bounded counter faster than it is supplied.
func startStock(w *world) workload {
	var supplies, takes list[*operation]
	w.survivorChecks.add(func(ctx context.Context) {
		var shown *crdt.BoundedCounter
		err := app.Stock.On(w.main.client).Read(ctx, func(c *crdt.BoundedCounter) { shown = c.Clone() })
		if err == nil {
			w.count("the stock is read after the loss of a disk")
			noteSurvivingStock(supplies.all(), takes.all(), shown)
		}
	})

	w.repeat(1, time.Second, func() {
		o := w.begin("supply")
		supplies.add(o)
		w.doOnce(o, func(ctx context.Context, c grains.Caller, once *variable.Once) error {
			return app.Stock.On(c).AddOnce(ctx, once, stockBatch)
		})
	})

	w.repeat(2, 300*time.Millisecond, func() {
		o := w.begin("take")
		takes.add(o)
		if oneIn(2) {
			w.do(o, func(ctx context.Context, c grains.Caller) error { return app.Stock.On(c).Take(ctx, 1) })
		} else {
			w.doOnce(o, func(ctx context.Context, c grains.Caller, once *variable.Once) error {
				return app.Stock.On(c).TakeOnce(ctx, once, 1)
			})
		}

		taken := takenSinceDiskLoss(w, takes.all())
		if _, supplied := w.bounds(supplies.all(), never); taken > stockBatch*supplied {
			w.fail("bounded-counters", "%d were taken, and at most %d supplied", taken, stockBatch*supplied)
		}
	})

	counted := w.checkedBy("bounded-counters", func(ctx context.Context, c grains.Caller, readAt int64) error {
		least, most := w.stockBounds(supplies.all(), takes.all(), readAt)
		if n, err := app.Stock.On(c).Count(ctx); err != nil || int64(n) < least || int64(n) > most {
			return cmp.Or(err, fmt.Errorf("the stock is %d, and should be between %d and %d", n, least, most))
		}
		return nil
	})

	return workload{checkRestored: counted.checkRestored, check: func() {
		counted.check()
		w.eventually("bounded-counters", func(ctx context.Context) error { // No rights are stuck.
			n, err := app.Stock.On(w.main.client).Count(ctx)
			if err != nil || n == 0 {
				return err
			}
			return app.Stock.On(w.main.client).Take(ctx, n)
		})
	}}
}

package world

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// startMessages makes one-way calls, notifies an observer, and publishes events in transactions.
func startMessages(w *world) workload {
	var told, published list[*operation]
	publishedByKey := w.writesByKey()
	heard := &listener{w: w, last: map[int64]int64{}}
	observer, stop, err := app.ObserveListener(w.main.client, heard)
	w.verify("messages", err)

	w.repeat(1, 300*time.Millisecond, func() {
		o := w.begin("tell")
		told.add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			return app.GetSubscriber(c, pick(w.keys()...)).Tell(ctx, o.id)
		})
	})

	w.repeat(1, 500*time.Millisecond, func() {
		o := w.begin("notify")
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			return app.GetSubscriber(c, pick(w.keys()...)).Notify(ctx, observer, o.id)
		})
	})

	w.repeat(1, 400*time.Millisecond, func() {
		key := pick(w.keys()...)
		o := w.begin("publish to %s", key)
		o.needsTurn = w.plan.On("lent-turns")
		published.add(o)
		publishedByKey[key].add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			return app.GetSubscriber(c, key).Publish(ctx, o.id, oneIn(8))
		})
	})

	return workload{check: func() {
		defer stop()

		for _, o := range told.all() {
			w.verify("messages", o.tookEffect(app.Told.Times(o.id), 0)) // It need not arrive.
		}

		w.eventually("messages", func(ctx context.Context) error { // Without faults, both arrive.
			id := w.tick()
			to := app.GetSubscriber(w.main.client, "k0")
			err := errors.Join(to.Tell(ctx, id), to.Notify(ctx, observer, id))
			time.Sleep(500 * time.Millisecond)

			heard.mu.Lock()
			defer heard.mu.Unlock()

			if app.Told.Times(id) == 0 || heard.last[id] == 0 {
				return cmp.Or(err, errors.New("a one-way call or a notification has not arrived"))
			}

			return nil
		})

		w.awaitEffects("streams", &published, &app.Received)
		for _, key := range w.keys() {
			w.verify("streams", checkOrder(publishedByKey[key].all(), app.Received.Order()))
		}
	}}
}

// checkOrder demands that events have first arrived in the order in which they were published. order may have other events too.
func checkOrder(published []*operation, order []int64) error {
	for _, later := range published {
		arrival := slices.Index(order, later.id)
		if arrival < 0 {
			continue
		}

		for _, earlier := range published {
			if earlier.succeededBefore(later.id) && !slices.Contains(order[:arrival], earlier.id) {
				return fmt.Errorf("%v has arrived before %v", later, earlier)
			}
		}
	}

	return nil
}

// listener checks that notifications arrive at most once, and in order.
type listener struct {
	w    *world
	mu   sync.Mutex
	last map[int64]int64 // by operation
}

func (l *listener) Heard(_ context.Context, id, number int64) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if number <= l.last[id] {
		l.w.fail("messages", "the notification %d of #%d arrives after %d", number, id, l.last[id])
	}

	l.last[id] = number
}

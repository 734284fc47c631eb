package world

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// startMessages makes one-way calls, notifies an observer, and publishes events in transactions.
func startMessages(w *world) workload {
	var told, published list[*operation]
	observer, stop, err := app.ObserveListener(w.main.client, &listener{w: w, last: map[int64]int64{}})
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
		o := w.begin("publish")
		published.add(o)
		w.do(o, func(ctx context.Context, c grains.Caller) error {
			return app.GetSubscriber(c, pick(w.keys()...)).Publish(ctx, o.id, oneIn(8))
		})
	})
	return workload{check: func() {
		defer stop()
		for _, o := range told.all() {
			w.verify("messages", o.tookEffect(app.Told.Times(o.id), 0)) // It need not arrive.
		}
		w.awaitEffects("streams", &published, &app.Received)
	}}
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

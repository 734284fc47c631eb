package app

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains"
)

// Delivery is a call of a reminder's method that has run to its end.
type Delivery struct {
	grains.Tick
	Began time.Time
}

// TickLog records deliveries by the key of their grain.
type TickLog struct {
	mu         sync.Mutex
	deliveries map[int64][]Delivery
}

// The deliveries to the two reminders of a [Post].
var Rings, Chimes TickLog

// deliver is the body of a reminder's method.
func (l *TickLog) deliver(ctx context.Context, id int64, t grains.Tick) error {
	began := time.Now()
	if err := takeTime(ctx); err != nil {
		return err
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	if l.deliveries == nil {
		l.deliveries = map[int64][]Delivery{}
	}
	l.deliveries[id] = append(l.deliveries[id], Delivery{t, began})

	return nil
}

// Of returns a copy of the deliveries to one grain.
func (l *TickLog) Of(id int64) []Delivery {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.Clone(l.deliveries[id])
}

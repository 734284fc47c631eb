package app

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// Effect is a kind of effect outside of the cluster. A process runs one simulation, so the records are global.
type Effect struct {
	mu    sync.Mutex
	keys  map[int64][]string
	order []int64 // the operations, by the first time at which they had the effect
}

// The effects.
var (
	SaveRan, MailTried, MailSent, Rang Effect
	Paid, RefundTried, Refunded        Effect
	Triggered, Crossed                 Effect
	Told, NewsTried, Received          Effect
	AlarmTried, AlarmReported          Effect
	PayRan                             Effect
)

// record notes the effect of an operation with its idempotency key, and returns how often it has happened.
func (e *Effect) record(id int64, key string) int {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.keys == nil {
		e.keys = map[int64][]string{}
	}
	if e.keys[id] == nil {
		e.order = append(e.order, id)
	}

	e.keys[id] = append(e.keys[id], key)
	return len(e.keys[id])
}

// Times returns how often an operation has had the effect.
func (e *Effect) Times(id int64) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.keys[id])
}

// Distinct is Times for a receiver that ignores a repeated idempotency key.
func (e *Effect) Distinct(id int64) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(slices.Compact(slices.Sorted(slices.Values(e.keys[id]))))
}

// Order returns the operations in the order in which they first had the effect.
func (e *Effect) Order() []int64 {
	e.mu.Lock()
	defer e.mu.Unlock()

	return slices.Clone(e.order)
}

// LongestWork bounds the time that background work takes.
const LongestWork = 800 * time.Millisecond

// takeTime makes some background work slow. Faults never interrupt work that takes no simulated time.
func takeTime(ctx context.Context) error {
	if rand.IntN(2) == 0 {
		backoff.Sleep(ctx, rand.N(LongestWork))
	}

	return ctx.Err()
}

// perform is background work for an operation. It has its effect at its end, and fails at the first attempt for a quarter of the ids.
func perform(ctx context.Context, id int64, key string, tried, done *Effect) error {
	attempts := tried.record(id, key)
	if err := takeTime(ctx); err != nil {
		return err
	}
	if attempts == 1 && id%4 == 0 {
		return ErrDeclined
	}

	done.record(id, key)

	return nil
}

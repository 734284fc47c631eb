package app

import (
	"slices"
	"sync"
)

// Effect is a kind of effect outside of the cluster. A process runs one simulation, so the records are global.
type Effect struct {
	mu   sync.Mutex
	keys map[int64][]string
}

// The effects.
var (
	SaveRan, MailTried, MailSent, Rang Effect
	Paid, RefundTried, Refunded        Effect
	Triggered, Crossed                 Effect
	Told, Received                     Effect
)

// record notes the effect of an operation with its idempotency key, and returns how often it has happened.
func (e *Effect) record(id int64, key string) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.keys == nil {
		e.keys = map[int64][]string{}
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

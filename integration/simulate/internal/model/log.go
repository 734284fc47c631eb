package model

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Log is a list of committed entries. Positions count from 1.
type Log[T any] struct {
	grown Signal

	mu      sync.Mutex
	entries []T
	times   []time.Time
}

// Add appends an entry, and returns its position.
func (l *Log[T]) Add(entry T) uint64 {
	defer l.grown.Raise()
	l.mu.Lock()
	defer l.mu.Unlock()

	l.entries = append(l.entries, entry)
	l.times = append(l.times, time.Now())

	return uint64(len(l.entries))
}

// All returns the entries so far. The caller must not change them.
func (l *Log[T]) All() []T {
	l.mu.Lock()
	defer l.mu.Unlock()

	return slices.Clip(l.entries)
}

// End returns the position of the last entry, or 0.
func (l *Log[T]) End() uint64 { return uint64(len(l.All())) }

// Await waits for the entry at a position, and returns it with the time of its commit. ok is false if ctx ends first.
func (l *Log[T]) Await(ctx context.Context, pos uint64) (entry T, committed time.Time, ok bool) {
	if !l.grown.Await(ctx, func() bool { return l.End() >= pos }) {
		return entry, committed, false
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	return l.entries[pos-1], l.times[pos-1], true
}

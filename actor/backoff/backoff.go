// Package backoff, which is internal, has the timing helpers that engines share: a cancellable sleep, exponential backoff,
// aligned ticks, and waiting for goroutines at shutdown.
// It is an engine, and not for applications: see docs/stability.md.
//
// An idle silo spends most of its CPU time on waking up. So its periodic loops, those of the membership, of variables, of
// dataflow and most others, each keep their own period but tick at multiples of 50 ms on the wall clock: see [Align]. The clocks
// of silos need not agree for that.
package backoff

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx ends. It reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-ctx.Done():
	}

	return ctx.Err() == nil
}

// Wait is like Sleep, but returns the error of ctx.
func Wait(ctx context.Context, d time.Duration) error {
	Sleep(ctx, d)
	return ctx.Err()
}

// Next returns the next delay of an exponential backoff: twice the given delay, and at most limit.
func Next(delay, limit time.Duration) time.Duration { return Doubled(delay, 1, limit) }

// Doubled returns the initial delay, first, doubled n times and capped at limit. It does not overflow. n must not be negative.
func Doubled(first time.Duration, n int, limit time.Duration) time.Duration {
	if first > limit>>n {
		return limit
	}
	return first << n
}

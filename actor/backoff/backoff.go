// Package backoff, which is internal, has the waits that engines share: a sleep that a context ends, a pause that
// doubles, ticks that coincide, and the wait for goroutines at a stop.
// It is an engine, and not for applications: see docs/stability.md.
//
// An idle silo spends most of its processor time on waking up. So its periodic loops, those of the membership, of
// variables, of dataflow and most others, each keep their own period but tick at multiples of 50 ms on the wall clock:
// see [Align]. The clocks of silos need not agree for that.
package backoff

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx ends. It returns whether ctx goes on.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-ctx.Done():
	}

	return ctx.Err() == nil
}

// Wait is Sleep that returns the error of ctx.
func Wait(ctx context.Context, d time.Duration) error {
	Sleep(ctx, d)
	return ctx.Err()
}

// Next returns the pause that follows another: twice as long, and at most longest.
func Next(pause, longest time.Duration) time.Duration { return Doubled(pause, 1, longest) }

// Doubled returns the first pause after n doublings, and at most longest. It does not overflow. N must not be negative.
func Doubled(first time.Duration, n int, longest time.Duration) time.Duration {
	if first > longest>>n {
		return longest
	}
	return first << n
}

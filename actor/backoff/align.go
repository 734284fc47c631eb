package backoff

import "time"

// grid is the period of the fastest loops of a silo.
const grid = 50 * time.Millisecond

// Align moves the next tick of a ticker to a multiple of 50 ms on the wall clock, so that a process wakes once for all its
// loops. Call it right after each tick, with the ticker's period. The next tick comes up to 50 ms early, or a millisecond
// late. A ticker whose period is no multiple of 50 ms stays as it is.
func Align(t *time.Ticker, every time.Duration) {
	if every%grid == 0 {
		now := time.Now()
		t.Reset(now.Add(every + time.Millisecond).Truncate(grid).Sub(now)) // the last tick may be a little early by that clock
	}
}

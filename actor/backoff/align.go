package backoff

import "time"

// grid is the period of the fastest loops of a silo.
const grid = 50 * time.Millisecond

// Align moves the next tick of a ticker to a multiple of 50 ms on the wall clock, so that a process wakes once for all its
// loops. Call it right after each tick, with the ticker's period. The next tick comes up to 50 ms early, or a millisecond
// late. A ticker whose period is no multiple of 50 ms stays as it is.
//
// So does every ticker under testing/synctest. Go fires a ticker that was reset although nobody waits for it, and a test that lets
// a month pass would take minutes.
func Align(t *time.Ticker, every time.Duration) {
	now := time.Now()
	simulated := now == now.Round(0) // such a time has no monotonic reading to strip
	if every%grid == 0 && !simulated {
		t.Reset(untilAligned(now, every))
	}
}

func untilAligned(now time.Time, every time.Duration) time.Duration {
	return now.Add(every + time.Millisecond).Truncate(grid).Sub(now) // the last tick may be a little early by that clock
}

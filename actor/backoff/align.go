package backoff

import "time"

// tickAlignment is the period of the fastest loops of a silo.
const tickAlignment = 50 * time.Millisecond

// Align moves the next tick of a ticker to a multiple of 50 ms on the wall clock, so that a process wakes once for all its loops.
// Call it right after each tick, with the ticker's period. The next tick comes up to 50 ms early, or a millisecond late. A ticker
// whose period is not a multiple of 50 ms stays as it is.
//
// Under testing/synctest, no ticker is changed. Go fires a ticker that was reset even if nobody waits for it, so a test that
// simulates a month would take minutes.
func Align(t *time.Ticker, period time.Duration) {
	now := time.Now()
	simulated := now == now.Round(0) // a simulated time has no monotonic reading to strip
	if period%tickAlignment == 0 && !simulated {
		t.Reset(untilAligned(now, period))
	}
}

func untilAligned(now time.Time, period time.Duration) time.Duration {
	return now.Add(period + time.Millisecond).Truncate(tickAlignment).Sub(now) // the last tick may be slightly early by the wall clock
}

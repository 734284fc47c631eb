package trouble

import (
	"cmp"
	"slices"
	"time"
)

// ClockOff is the maximum tolerated skew between a silo's clock and the clocks of the other silos.
const ClockOff = time.Second

// ClockName is the Name of the warning about a clock whose skew exceeds ClockOff.
const ClockName = "clock"

// Clock is how far a silo's clock is ahead of another clock, with an uncertainty of Unsure.
type Clock struct{ Ahead, Unsure time.Duration }

// Wrong reports whether the clock is certainly off by more than ClockOff.
func (c Clock) Wrong() bool { return c.Ahead.Abs()-c.Unsure > ClockOff }

// ReadClock compares a silo's clock reading, in nanoseconds since 1970, with the caller's clock at the times of the request and
// the reply. ok is false if the silo did not report a time.
func ReadClock(now int64, sentAt, receivedAt time.Time) (c Clock, ok bool) {
	if now == 0 {
		return c, false // a silo of release 0.1
	}
	roundTrip := receivedAt.Sub(sentAt)
	return Clock{time.Unix(0, now).Sub(sentAt.Add(roundTrip / 2)), roundTrip / 2}, true
}

// CompareClocks returns how far the clock of each silo is ahead of the median of all clocks.
func CompareClocks(all map[string]Clock) map[string]Clock {
	if len(all) < 2 {
		return nil // there is nothing to compare it with
	}

	var sorted []Clock
	for _, c := range all {
		sorted = append(sorted, c)
	}

	slices.SortFunc(sorted, func(a, b Clock) int { return cmp.Compare(a.Ahead, b.Ahead) })
	low := sorted[(len(sorted)-1)/2]
	high := sorted[len(sorted)/2]
	median := Clock{low.Ahead + (high.Ahead-low.Ahead)/2, max(low.Unsure, high.Unsure)}
	offsets := map[string]Clock{}
	for addr, c := range all {
		offsets[addr] = Clock{c.Ahead - median.Ahead, c.Unsure + median.Unsure}
	}

	return offsets
}

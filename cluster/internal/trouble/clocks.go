package trouble

import (
	"cmp"
	"slices"
	"time"
)

// ClockOff is how far the clock of a silo may be off the others'.
const ClockOff = time.Second

// ClockName is the Name of the trouble of a clock that is off by more.
const ClockName = "clock"

// Clock is how far a silo's clock is ahead of another one, give or take Unsure.
type Clock struct{ Ahead, Unsure time.Duration }

// Wrong says that the clock is surely more than ClockOff off.
func (c Clock) Wrong() bool { return c.Ahead.Abs()-c.Unsure > ClockOff }

// ReadClock compares what a silo's clock showed, in nanoseconds since 1970, with the caller's clock at its question and at
// the answer.
func ReadClock(now int64, asked, answered time.Time) (c Clock, told bool) {
	if now == 0 {
		return c, false // a silo of the first release
	}
	took := answered.Sub(asked)
	return Clock{time.Unix(0, now).Sub(asked.Add(took / 2)), took / 2}, true
}

// CompareClocks finds how far the clock of each silo is ahead of the middle one of all.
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
	middle := Clock{low.Ahead + (high.Ahead-low.Ahead)/2, max(low.Unsure, high.Unsure)}
	off := map[string]Clock{}
	for addr, c := range all {
		off[addr] = Clock{c.Ahead - middle.Ahead, c.Unsure + middle.Unsure}
	}

	return off
}

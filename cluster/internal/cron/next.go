package cron

import (
	"math"
	"math/bits"
	"time"
)

// This file finds the next tick of a schedule. Next goes through the spans of time in which the zone's offset does not change.
// In each it looks for the first reading of the clock that matches the fields, and takes it if it falls within that span.
//
// parse.go makes the Schedule. Each of its fields, from seconds to weekdays, is a set with a bit for each value that matches.
// The bit lastDay among the days stands for the last day of the month. fixed says that neither the minute nor the hour is open,
// as * is. either says that a day is due if it matches the days or the weekdays, and not only if it matches both.

// Times here are seconds since 1970. A reading is what the zone's clock shows, counted in the same way.
const (
	oneDay = 24 * 60 * 60
	// horizon is longer than from one 29 February to the next.
	horizon = 9 * 366 * oneDay
	// lookBack is longer than any change of a clock.
	lookBack = 2 * oneDay
)

// Next returns the first tick after t, in UTC, or the zero time if there is none.
//
// A schedule with fixed times of the day is due when the clock first reaches or passes one of them. So times that the clock
// skips are due together at the change, and times that it repeats are due once. Any other schedule is due whenever the clock
// shows one of its times.
func (s *Schedule) Next(t time.Time) time.Time {
	earliest := t.Unix() + 1
	unseen := int64(math.MinInt64) // the first reading that the clock had not reached before begin
	for begin := earliest - lookBack; begin < earliest+horizon; {
		offset, end := s.offsetAt(begin)
		if now := max(begin, earliest); now < end {
			from := now + offset
			// A fixed schedule goes on from the first reading that the clock has not reached. After a jump forward, that is
			// before from, so the skipped times are found, and are due now. After a jump back, it is later, so no time is
			// due twice.
			if s.fixed && (now == begin || unseen > from) {
				from = unseen
			}

			reading, ok := s.firstReading(from)
			if !ok {
				break
			}
			if due := max(reading-offset, now); due < end {
				return time.Unix(due, 0).UTC()
			}
		}

		begin = end
		unseen = max(unseen, end+offset)
	}

	return time.Time{}
}

// offsetAt returns how far the zone's clock is ahead of UTC at a time, and a later time before which that does not change.
func (s *Schedule) offsetAt(at int64) (offset, end int64) {
	t := time.Unix(at, 0).In(s.zone)
	_, ahead := t.Zone()

	switch _, until := t.ZoneBounds(); {
	case until.IsZero():
		end = at + 2*horizon
	case until.After(t):
		end = until.Unix()
	default: // where a rule gives the changes, package time ends a leap year a day early
		end = at - at%oneDay + oneDay
	}

	return int64(ahead), end
}

// firstReading returns the first reading that matches all fields, from one on.
func (s *Schedule) firstReading(from int64) (reading int64, ok bool) {
	start := time.Unix(from, 0).UTC()
	year, month, day := start.Date()
	h, m, sec := start.Clock()
	weekday := int(start.Weekday())
	midnight := from - int64(h*3600+m*60+sec)
	for ; midnight < from+horizon; month, day = month+1, 1 {
		length := time.Date(year, month+1, 0, 0, 0, 0, 0, time.UTC).Day()
		wanted := s.months.has(int(month-1)%12 + 1)
		for ; day <= length; day++ {
			if wanted && s.hasDay(day, length, weekday) {
				if clock, ok := s.firstClock(h, m, sec); ok {
					return midnight + int64(clock), true
				}
			}

			h = 0
			m = 0
			sec = 0
			weekday = (weekday + 1) % 7
			midnight = midnight + oneDay
		}
	}

	return 0, false
}

// hasDay says whether a day of a month of that length is due.
func (s *Schedule) hasDay(day, length, weekday int) bool {
	byDate := s.days.has(day) || day == length && s.days.has(lastDay)
	if s.either {
		return byDate || s.weekdays.has(weekday)
	}
	return byDate && s.weekdays.has(weekday)
}

// firstClock returns the first second of a day that is due, from a time of the day on.
func (s *Schedule) firstClock(h, m, sec int) (clock int, ok bool) {
	if s.hours.has(h) {
		if next := s.seconds.from(sec); s.minutes.has(m) && next != none {
			return h*3600 + m*60 + next, true
		}
		if next := s.minutes.from(m + 1); next != none {
			return h*3600 + next*60 + s.seconds.from(0), true
		}
	}

	next := s.hours.from(h + 1)
	return next*3600 + s.minutes.from(0)*60 + s.seconds.from(0), next != none
}

const none = 64

// from returns the least value that is n or more, or none.
func (s set) from(n int) int { return bits.TrailingZeros64(uint64(s >> n << n)) }

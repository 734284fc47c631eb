package cron

import (
	"math"
	"math/bits"
	"time"
)

// This file finds the next tick of a schedule. Next iterates over the time spans in which the zone's UTC offset is constant. In
// each span it looks for the first wall-clock time that matches the fields, and returns it if it falls within that span.
//
// parse.go builds the Schedule. Each of its fields, from seconds to weekdays, is a bit set of the values that match. In days, the
// bit lastDay stands for the last day of the month. fixedTimes is true if neither the minute nor the hour is an open range such
// as *. eitherDay is true if a day is due when it matches the days or the weekdays, instead of both.

// Times in this file are seconds since 1970. The zone's wall-clock time is counted in the same way.
const (
	oneDay = 24 * 60 * 60
	// horizon is longer than the longest gap between two leap days.
	horizon = 9 * 366 * oneDay
	// lookBack is longer than any jump of a zone's clock.
	lookBack = 2 * oneDay
)

// Next returns the first tick after t, in UTC, or the zero time if there is none.
//
// A schedule with fixed times of day is due when the clock first reaches or passes one of them. So times that the clock skips are
// due together at the moment of the jump, and times that it repeats are due once. Any other schedule is due whenever the clock
// shows one of its times.
func (s *Schedule) Next(t time.Time) time.Time {
	earliest := t.Unix() + 1
	firstUnreached := int64(math.MinInt64) // the first wall-clock time that the clock had not reached before spanStart
	for spanStart := earliest - lookBack; spanStart < earliest+horizon; {
		offset, spanEnd := s.offsetAt(spanStart)
		if now := max(spanStart, earliest); now < spanEnd {
			from := now + offset
			// A fixed schedule continues from the first wall-clock time that the clock has not reached. After a jump forward, that
			// wall-clock time is earlier than the variable from, so the skipped times are found, and are due now. After a jump
			// back, it is later, so no time is due twice.
			if s.fixedTimes && (now == spanStart || firstUnreached > from) {
				from = firstUnreached
			}

			wallTime, ok := s.firstWallTime(from)
			if !ok {
				break
			}
			if due := max(wallTime-offset, now); due < spanEnd {
				return time.Unix(due, 0).UTC()
			}
		}

		spanStart = spanEnd
		firstUnreached = max(firstUnreached, spanEnd+offset)
	}

	return time.Time{}
}

// offsetAt returns how far the zone's clock is ahead of UTC at the given time, and a later time until which that offset is
// constant.
func (s *Schedule) offsetAt(at int64) (offset, end int64) {
	t := time.Unix(at, 0).In(s.zone)
	_, seconds := t.Zone()

	switch _, until := t.ZoneBounds(); {
	case until.IsZero():
		end = at + 2*horizon
	case until.After(t):
		end = until.Unix()
	default: // where a rule defines the zone's transitions, package time ends a leap year one day early
		end = at - at%oneDay + oneDay
	}

	return int64(seconds), end
}

// firstWallTime returns the first wall-clock time at or after from that matches all fields.
func (s *Schedule) firstWallTime(from int64) (wallTime int64, ok bool) {
	start := time.Unix(from, 0).UTC()
	year, month, day := start.Date()
	h, m, sec := start.Clock()
	weekday := int(start.Weekday())
	midnight := from - int64(h*3600+m*60+sec)
	for ; midnight < from+horizon; month, day = month+1, 1 {
		monthLength := time.Date(year, month+1, 0, 0, 0, 0, 0, time.UTC).Day()
		monthMatches := s.months.has(int(month-1)%12 + 1)
		for ; day <= monthLength; day++ {
			if monthMatches && s.hasDay(day, monthLength, weekday) {
				if secondOfDay, ok := s.firstTimeOfDay(h, m, sec); ok {
					return midnight + int64(secondOfDay), true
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

// hasDay reports whether a day matches the schedule, in a month with monthLength days.
func (s *Schedule) hasDay(day, monthLength, weekday int) bool {
	byDate := s.days.has(day) || day == monthLength && s.days.has(lastDay)
	if s.eitherDay {
		return byDate || s.weekdays.has(weekday)
	}
	return byDate && s.weekdays.has(weekday)
}

// firstTimeOfDay returns the first second of the day, at or after h:m:sec, that matches the schedule.
func (s *Schedule) firstTimeOfDay(h, m, sec int) (secondOfDay int, ok bool) {
	if s.hours.has(h) {
		if next := s.seconds.firstFrom(sec); s.minutes.has(m) && next != none {
			return h*3600 + m*60 + next, true
		}
		if next := s.minutes.firstFrom(m + 1); next != none {
			return h*3600 + next*60 + s.seconds.firstFrom(0), true
		}
	}

	next := s.hours.firstFrom(h + 1)
	return next*3600 + s.minutes.firstFrom(0)*60 + s.seconds.firstFrom(0), next != none
}

// none is the result of firstFrom if the set has no such value.
const none = 64

// firstFrom returns the smallest value in the set that is at least n, or none.
func (s set) firstFrom(n int) int { return bits.TrailingZeros64(uint64(s >> n << n)) }

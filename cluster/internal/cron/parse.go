// Package cron parses crontab schedules, and computes when they are due. The syntax, and the handling of clock changes such as
// daylight saving time, follow Vixie cron: see crontab(5) and cron(8).
//
// Schedules are stored as text. So a text that a release has accepted never changes its meaning, although it may get a warning:
// see [Schedule.Doubt].
package cron

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // for machines without a database of zones; ZONEINFO and the machine's own come first
)

// Schedule is a parsed schedule.
type Schedule struct {
	// Every is the period of "@every". It is 0 for all other schedules, which use [Schedule.Next].
	Every time.Duration
	// Doubt is a warning that explains why the schedule may not tick as its author expects. It is "" if there is no warning.
	Doubt string
	// Recent describes a part of the text that the earliest releases of Martinelli cannot parse. It is "" if there is none.
	Recent string

	zone                                            *time.Location
	seconds, minutes, hours, days, months, weekdays set
	eitherDay                                       bool // a day is due if it is in days, or in weekdays
	fixedTimes                                      bool // the schedule names specific times of day, not every minute or every hour
}

// set is a bit set of the values of a field.
type set uint64

func (s set) has(n int) bool { return s>>n&1 != 0 }

// lastDay is the bit in Schedule.days that stands for the last day of each month.
const lastDay = 0

var macros = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// Parse parses a schedule. Its times are UTC unless it names a zone. The error states only the cause, and does not repeat text.
func Parse(text string) (*Schedule, error) {
	s := &Schedule{zone: time.UTC}
	parts := strings.Fields(text)
	if len(parts) > 0 && (strings.HasPrefix(parts[0], "CRON_TZ=") || strings.HasPrefix(parts[0], "TZ=")) {
		if len(parts) == 1 {
			return nil, errors.New("a space and the fields must follow the time zone")
		}
		if err := s.readZone(parts[0]); err != nil {
			return nil, err
		}

		parts, text = parts[1:], strings.TrimPrefix(text, parts[0]+" ")
		if strings.Contains(text, "TZ=") {
			s.Recent = "the white space around the zone"
		} else {
			text = strings.TrimSpace(text)
		}
	}

	read := s.readFields
	if len(parts) > 0 && parts[0][0] == '@' {
		read = s.readMacro
		if text != strings.Join(parts, " ") {
			s.Recent = "the white space around " + parts[0]
		}
	}

	if err := read(parts); err != nil {
		return nil, err
	}

	return s, nil
}

func (s *Schedule) readZone(setting string) (err error) {
	_, written, _ := strings.Cut(setting, "=")
	name := strings.Trim(written, `"'`)
	if name != written {
		s.Recent = "the quotes around the zone"
	}

	if name == "" || name == "Local" {
		s.Doubt = setting + " would mean UTC, because silos may be in several zones: name one, such as Europe/Rome"
		return nil
	}

	s.zone, err = time.LoadLocation(name)
	if err != nil {
		return fmt.Errorf("%w: name one of the time zone database, such as Europe/Rome, or a file in the folder ZONEINFO of each silo", err)
	}

	return nil
}

func (s *Schedule) readMacro(parts []string) error {
	switch fields, known := macros[parts[0]]; {
	case known && len(parts) == 1:
		return s.readFields(strings.Fields(fields))
	case known:
		return fmt.Errorf("nothing may follow %s", parts[0])
	case parts[0] == "@reboot":
		return errors.New("@reboot is not a time, and a cluster has no single start: use a silo.Service")
	case parts[0] != "@every":
		return fmt.Errorf("%s is none of @yearly, @annually, @monthly, @weekly, @daily, @midnight, @hourly and @every", parts[0])
	}

	period, err := time.ParseDuration(strings.Join(parts[1:], " "))
	s.Every = period.Truncate(time.Second)
	switch {
	case err != nil:
		return errors.New("a period such as 90s or 1h30m must follow @every")
	case period < time.Second:
		return errors.New("a period is a second or more")
	case period != s.Every:
		s.Doubt = fmt.Sprintf("@every counts whole seconds, so it would tick every %v: use grains.Each", s.Every)
	}

	return nil
}

func (s *Schedule) readFields(parts []string) error {
	switch len(parts) {
	case 5:
		parts = append([]string{"0"}, parts...)
	case 6:
	default:
		return fmt.Errorf("it has %d fields, but needs minute, hour, day of the month, month and day of the week, optionally preceded by seconds", len(parts))
	}

	var all [6]fieldValues
	for i, f := range []*field{&second, &minute, &hour, &day, &month, &weekday} {
		for item := range strings.FieldsFuncSeq(parts[i], func(r rune) bool { return r == ',' }) {
			if err := s.readItem(f, item, &all[i]); err != nil {
				return fmt.Errorf("the %s %s %w", f.name, item, err)
			}
		}

		if all[i].set == 0 {
			s.Doubt = fmt.Sprintf("the %s has no value", f.name)
			if f != &day && f != &weekday { // if one of the two day fields is empty, the other may still have a value
				return errors.New(s.Doubt)
			}
		}
	}

	s.seconds, s.minutes, s.hours, s.days, s.months, s.weekdays = all[0].set, all[1].set, all[2].set, all[3].set, all[4].set, all[5].set
	s.fixedTimes = !all[1].openEnded && !all[2].openEnded
	s.eitherDay = !all[3].matchesAll && !all[5].matchesAll

	// Vixie cron looks only at the first character of the two day fields, contrary to its own manual.
	const allDays, allWeek = 1<<32 - 2, 1<<7 - 1
	vixieEither := !strings.ContainsAny(parts[3][:1]+parts[5][:1], "*?")
	if s.eitherDay != vixieEither && (s.days&allDays != allDays || s.weekdays != allWeek) {
		s.Doubt = fmt.Sprintf("crons disagree whether a day must match both %s and %s, or one of them: write * alone, "+
			"or ranges such as 1-31/2, of which one must match", parts[3], parts[5])
	}

	return nil
}

// field is a column of a crontab.
type field struct {
	name        string
	first, last int
	names       []string // the names of the values, starting at first
}

var (
	second  = field{name: "second", last: 59}
	minute  = field{name: "minute", last: 59}
	hour    = field{name: "hour", last: 23}
	day     = field{name: "day of the month", first: 1, last: 31}
	month   = field{"month", 1, 12, strings.Fields("january february march april may june july august september october november december")}
	weekday = field{"day of the week", 0, 6, strings.Fields("sunday monday tuesday wednesday thursday friday saturday")}
)

// sundayAs7 is the alternative number of Sunday, which follows Saturday.
const sundayAs7 = 7

// fieldValues is the union of the comma-separated items of one field.
type fieldValues struct {
	set
	matchesAll bool // one of the items matches all values
	openEnded  bool // one of the items is a range without an explicit end
}

// readItem adds a value, or a range with its step, to dest. The error continues a sentence that names the item.
func (s *Schedule) readItem(f *field, item string, dest *fieldValues) (err error) {
	if f == &day && (item == "$" || item == "L") {
		dest.set |= 1 << lastDay
		s.Recent = item
		return nil
	}

	span, stepText, hasStep := strings.Cut(item, "/")
	from, until, isRange := strings.Cut(span, "-")
	low := f.first
	high := f.last
	step := 1
	if hasStep {
		step, err = strconv.Atoi(stepText)
		if err != nil || step < 1 {
			return errors.New("needs a positive number as its step")
		}

		if size := f.last - f.first + 1; step > size {
			s.Doubt = fmt.Sprintf("the %s has %d values and then starts again, so %s would not tick at steps of %d: use grains.Each", f.name, size, item, step)
			step = size
		}
	}

	switch {
	case from == "*" || from == "?":
		dest.openEnded = true
		dest.matchesAll = dest.matchesAll || step == 1
		if isRange {
			s.Doubt = fmt.Sprintf("the %s %s would mean %s: begin the range with a number", f.name, span, from)
		}
	case isRange:
		low, high, err = s.readRange(f, from, until)
	case hasStep:
		low, err = s.readValue(f, from)
		low = low % (f.last + 1)
		dest.openEnded = true
	default:
		low, err = s.readValue(f, from)
		high = low
	}

	for n := low; err == nil && n <= high; n += step {
		dest.set |= 1 << (n % (f.last + 1)) // sundayAs7 wraps around to 0
	}

	return err
}

func (s *Schedule) readRange(f *field, from, until string) (low, high int, err error) {
	low, err = s.readValue(f, from)
	if err != nil {
		return 0, 0, err
	}

	high, err = s.readValue(f, until)
	if err != nil || low <= high {
		return low, high, err
	}

	switch {
	case f == &weekday && low == sundayAs7:
		return 0, high, nil
	case f == &weekday && high == 0:
		s.Recent = "Sunday at the end of a range"
		return low, sundayAs7, nil
	}

	return 0, 0, fmt.Errorf("runs backwards: write %d-%d,%d-%d", low, f.last, f.first, high)
}

func (s *Schedule) readValue(f *field, text string) (int, error) {
	lower := strings.ToLower(text)
	if i := slices.IndexFunc(f.names, func(name string) bool { return lower == name[:3] || lower == name }); i >= 0 {
		if len(lower) > 3 {
			s.Recent = "the whole name " + text
		}
		return f.first + i, nil
	}

	last := f.last
	if f == &weekday {
		last = sundayAs7
	}

	n, err := strconv.Atoi(text)
	switch {
	case err != nil && f.names != nil:
		return 0, fmt.Errorf("is not made of numbers, or of names such as %.3s", f.names[0])
	case err != nil:
		return 0, errors.New("is not made of numbers")
	case n < f.first || n > last:
		return 0, fmt.Errorf("is not within %d-%d", f.first, last)
	case n > f.last:
		s.Recent = "Sunday as 7"
	}

	return n, nil
}

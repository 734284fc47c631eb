package reminder

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/cron"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file turns a wire.Schedule into a tickSchedule, which computes the times of ticks. It also checks schedules when grains set
// them.

// tickSchedule computes when ticks are due.
type tickSchedule interface {
	// next returns the time of the first tick after t, or the zero time if there is none.
	next(t time.Time) time.Time
}

// periodicSchedule is due once per period after a start time.
type periodicSchedule struct {
	from   time.Time
	period time.Duration
}

func (s periodicSchedule) next(t time.Time) time.Time {
	if t.Before(s.from) {
		return s.from.Add(s.period)
	}
	return s.from.Add((t.Sub(s.from)/s.period + 1) * s.period)
}

// oneShotSchedule is due at one time.
type oneShotSchedule time.Time

func (o oneShotSchedule) second() int64 { return time.Time(o).Unix() }

func (o oneShotSchedule) next(t time.Time) time.Time {
	if t.Before(time.Time(o)) {
		return time.Time(o)
	}
	return time.Time{}
}

// crontabSchedule is due at the times of a crontab.
type crontabSchedule struct{ *cron.Schedule }

func (f crontabSchedule) next(t time.Time) time.Time { return f.Next(t) }

// unreadableSchedule stands for a stored schedule that this silo cannot parse. The reminder counts as due from its last tick on,
// but its method is not called. So it shows as overdue, and a silo that can parse the schedule learns which ticks were missed.
type unreadableSchedule struct{}

func (unreadableSchedule) next(t time.Time) time.Time { return t.Add(time.Nanosecond) }

// MinPeriod is the shortest time between two ticks.
const MinPeriod = time.Second

// tickScheduleOf parses a schedule that was set at the time setAt. The error is a *wire.Invalid.
func tickScheduleOf(s wire.Schedule, setAt time.Time) (tickSchedule, error) {
	invalid := func(value, reason, example string) error {
		return &wire.Invalid{What: "the schedule of a reminder", Value: value, Reason: reason, Example: example}
	}

	specified := 0
	for _, isSet := range []bool{s.Cron != "", s.Period != 0, !s.At.IsZero(), s.In != 0} {
		if isSet {
			specified++
		}
	}

	switch {
	case specified == 0:
		return nil, invalid("empty", "it specifies no time", "grains.Each(time.Hour)")
	case specified > 1:
		return nil, invalid(fmt.Sprintf("%+v", s), "it specifies more than one kind of schedule", "grains.Each(time.Hour)")
	case s.Tries < 0 || s.Pause < 0 || s.Tries > 1 && s.Pause == 0:
		return nil, invalid(fmt.Sprintf("Retry(%d, %v)", s.Tries, s.Pause), "both must be positive", "Retry(5, time.Minute)")
	case s.Period != 0 && s.Period < MinPeriod:
		return nil, invalid(fmt.Sprintf("Each(%v)", s.Period), "a period is a second or more", "grains.Each(time.Minute)")
	case s.Period != 0:
		return periodicSchedule{setAt, s.Period}, nil
	case s.In < 0:
		return nil, invalid(fmt.Sprintf("In(%v)", s.In), "it must be positive", "grains.In(time.Hour)")
	case s.In > 0:
		return oneShotSchedule(setAt.Add(s.In)), nil
	case s.Cron == "":
		return oneShotSchedule(s.At), nil
	}

	parsed, err := cron.Parse(s.Cron)
	switch {
	case err != nil:
		return nil, invalidCron(s, err.Error())
	case parsed.Every != 0:
		return periodicSchedule{setAt, parsed.Every}, nil
	case parsed.Next(setAt).IsZero():
		return nil, invalidCron(s, "there is no such date")
	}

	return crontabSchedule{parsed}, nil
}

func invalidCron(s wire.Schedule, reason string) error {
	return &wire.Invalid{
		What:    "the schedule of a reminder",
		Value:   "Cron(" + strconv.Quote(s.Cron) + ")",
		Reason:  reason,
		Example: `grains.Cron("30 6 * * 1-5")`,
	}
}

// cronOf returns the parsed Cron of a schedule whose tickSchedule is p. Its Doubt field explains why it may not tick as its author
// expects. Its Recent field is a part of the text that the first releases cannot read. Both are empty if the schedule has no
// Cron.
func cronOf(s wire.Schedule, p tickSchedule) *cron.Schedule {
	if f, ok := p.(crontabSchedule); ok {
		return f.Schedule
	}

	if s.Cron != "" {
		if every, err := cron.Parse(s.Cron); err == nil {
			return every
		}
	}

	return &cron.Schedule{}
}

// CronVersion is the name-value pair that a silo publishes in the membership, to show that its build can parse the crontab syntax
// that [cron.Schedule.Recent] reports.
var CronVersion = view.Pair{Name: "cron", Value: "2"}

// Check validates a schedule. The error is a *wire.Invalid.
func Check(s wire.Schedule) error { return CheckIn(nil, s) }

// CheckIn is Check for a schedule that any silo of the membership t may have to run. It also refuses crontab syntax that a silo
// with an older release cannot read, because that silo would drop the ticks.
func CheckIn(t *view.Table, s wire.Schedule) error {
	p, err := tickScheduleOf(s, time.Now())
	if err != nil {
		return err
	}

	c := cronOf(s, p)
	if c.Doubt != "" {
		return invalidCron(s, c.Doubt)
	}

	for i := 0; c.Recent != "" && t != nil && i < len(t.Members); i++ {
		if m := &t.Members[i]; (m.Alive() || m.Voter) && !slices.Contains(m.Versions, CronVersion) {
			return invalidCron(s,
				fmt.Sprintf("silo %s has an older release, which cannot read %s: spell it otherwise, or finish the upgrade first", m.Addr, c.Recent))
		}
	}

	return nil
}

// storedSchedule returns the tickSchedule of a reminder that is stored in the ledger. A schedule that Check now rejects keeps
// ticking.
func (s *Service) storedSchedule(e *entry) tickSchedule {
	if strings.HasPrefix(e.row.List, delayIndex) {
		return oneShotSchedule(later(e.Set, e.Schedule.At))
	}
	if e.Post { // a durable call
		return oneShotSchedule(e.Set)
	}

	p, err := tickScheduleOf(e.Schedule, e.Set)
	if err != nil {
		s.warn(e, "this silo cannot read the schedule of a reminder: its ticks wait for a silo that can, or for a restart", slog.Any("error", err))
		return unreadableSchedule{}
	}

	if doubt := cronOf(e.Schedule, p).Doubt; doubt != "" {
		s.warn(e, "a reminder keeps ticking on a schedule that is no longer accepted: set another",
			slog.String("schedule", e.Schedule.Cron), slog.String("cause", doubt))
	}

	return p
}

// maxMissedTicks limits how many missed ticks are counted.
const maxMissedTicks = 100_000

// lastDueTick returns the last tick that is due by now, and how many ticks were due before it. due is the first undelivered tick.
func lastDueTick(p tickSchedule, due, now time.Time) (at time.Time, missed int64) {
	if s, ok := p.(periodicSchedule); ok {
		missed = int64(now.Sub(due) / s.period)
		return due.Add(time.Duration(missed) * s.period), missed
	}

	for missed < maxMissedTicks {
		next := p.next(due)
		if next.IsZero() || next.After(now) {
			break
		}

		due = next
		missed++
	}

	return due, missed
}

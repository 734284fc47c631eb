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

// This file turns a wire.Schedule into a plan, which computes the times of ticks. It also checks schedules when grains set
// them.

// plan says when ticks are due.
type plan interface {
	// next returns the first time after t, the zero time for none.
	next(t time.Time) time.Time
}

// steps is due every period after a time.
type steps struct {
	from   time.Time
	period time.Duration
}

func (s steps) next(t time.Time) time.Time {
	if t.Before(s.from) {
		return s.from.Add(s.period)
	}
	return s.from.Add((t.Sub(s.from)/s.period + 1) * s.period)
}

// once is due at one time.
type once time.Time

func (o once) second() int64 { return time.Time(o).Unix() }

func (o once) next(t time.Time) time.Time {
	if t.Before(time.Time(o)) {
		return time.Time(o)
	}
	return time.Time{}
}

// crontabPlan is due at the times of a crontab.
type crontabPlan struct{ *cron.Schedule }

func (f crontabPlan) next(t time.Time) time.Time { return f.Next(t) }

// unread is the plan of a stored schedule that this silo cannot read. It counts as due from its last tick on, and is not called. So
// it shows as overdue, and the silo that can read it learns which ticks were missed.
type unread struct{}

func (unread) next(t time.Time) time.Time { return t.Add(time.Nanosecond) }

// MinPeriod is the shortest time between two ticks.
const MinPeriod = time.Second

// planOf returns the plan of a schedule that was set at a time. The error is a *wire.Invalid.
func planOf(s wire.Schedule, set time.Time) (plan, error) {
	invalid := func(value, reason, example string) error {
		return &wire.Invalid{What: "the schedule of a reminder", Value: value, Reason: reason, Example: example}
	}

	said := 0
	for _, is := range []bool{s.Cron != "", s.Period != 0, !s.At.IsZero(), s.In != 0} {
		if is {
			said++
		}
	}

	switch {
	case said == 0:
		return nil, invalid("empty", "it says no time", "grains.Each(time.Hour)")
	case said > 1:
		return nil, invalid(fmt.Sprintf("%+v", s), "it says more than one thing", "grains.Each(time.Hour)")
	case s.Tries < 0 || s.Pause < 0 || s.Tries > 1 && s.Pause == 0:
		return nil, invalid(fmt.Sprintf("Retry(%d, %v)", s.Tries, s.Pause), "both must be positive", "Retry(5, time.Minute)")
	case s.Period != 0 && s.Period < MinPeriod:
		return nil, invalid(fmt.Sprintf("Each(%v)", s.Period), "a period is a second or more", "grains.Each(time.Minute)")
	case s.Period != 0:
		return steps{set, s.Period}, nil
	case s.In < 0:
		return nil, invalid(fmt.Sprintf("In(%v)", s.In), "it must be positive", "grains.In(time.Hour)")
	case s.In > 0:
		return once(set.Add(s.In)), nil
	case s.Cron == "":
		return once(s.At), nil
	}

	parsed, err := cron.Parse(s.Cron)
	switch {
	case err != nil:
		return nil, invalidCron(s, err.Error())
	case parsed.Every != 0:
		return steps{set, parsed.Every}, nil
	case parsed.Next(set).IsZero():
		return nil, invalidCron(s, "there is no such date")
	}

	return crontabPlan{parsed}, nil
}

func invalidCron(s wire.Schedule, reason string) error {
	return &wire.Invalid{
		What:    "the schedule of a reminder",
		Value:   "Cron(" + strconv.Quote(s.Cron) + ")",
		Reason:  reason,
		Example: `grains.Cron("30 6 * * 1-5")`,
	}
}

// cronOf returns the parsed Cron of a schedule whose plan is p. Its Doubt says why it may not tick as its author thinks. Its
// Recent is a part of the text that the first releases cannot read. Both are empty if the schedule has no Cron.
func cronOf(s wire.Schedule, p plan) *cron.Schedule {
	if f, ok := p.(crontabPlan); ok {
		return f.Schedule
	}

	if s.Cron != "" {
		if every, err := cron.Parse(s.Cron); err == nil {
			return every
		}
	}

	return &cron.Schedule{}
}

// CronVersion is the version by which a member shows that it reads all of [cron.Schedule.Recent].
var CronVersion = view.Pair{Name: "cron", Value: "2"}

// Check says what is wrong with a schedule. The error is a *wire.Invalid.
func Check(s wire.Schedule) error { return CheckIn(nil, s) }

// CheckIn is Check for a schedule that any member of a cluster may have to keep. It also refuses spellings that a member
// with an older release cannot read, because that member would drop the ticks.
func CheckIn(t *view.Table, s wire.Schedule) error {
	p, err := planOf(s, time.Now())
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

// storedPlan returns the plan of a reminder that the ledger has. A schedule that Check refuses by now goes on ticking.
func (s *Service) storedPlan(e *entry) plan {
	if strings.HasPrefix(e.mark.List, delayList) {
		return once(later(e.Set, e.Schedule.At))
	}
	if e.Post {
		return once(e.Set)
	}

	p, err := planOf(e.Schedule, e.Set)
	if err != nil {
		s.warn(e, "this silo cannot read the schedule of a reminder: its ticks wait for a silo that can, or for a restart", slog.Any("error", err))
		return unread{}
	}

	if doubt := cronOf(e.Schedule, p).Doubt; doubt != "" {
		s.warn(e, "a reminder goes on ticking by a schedule that is no longer accepted: set another",
			slog.String("schedule", e.Schedule.Cron), slog.String("cause", doubt))
	}

	return p
}

// most is how many missed ticks are counted.
const most = 100_000

// last returns the last tick that is due by now, where due is the first, and how many were due before it.
func last(p plan, due, now time.Time) (at time.Time, missed int64) {
	if s, ok := p.(steps); ok {
		missed = int64(now.Sub(due) / s.period)
		return due.Add(time.Duration(missed) * s.period), missed
	}

	for missed < most {
		next := p.next(due)
		if next.IsZero() || next.After(now) {
			break
		}

		due = next
		missed++
	}

	return due, missed
}

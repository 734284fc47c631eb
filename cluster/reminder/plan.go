package reminder

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/martinelli-go/martinelli/grains/wire"
)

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

func (o once) next(t time.Time) time.Time {
	if t.Before(time.Time(o)) {
		return time.Time(o)
	}
	return time.Time{}
}

// fields are those of a cron table. Silos may be in several time zones, so the default is UTC.
type fields struct{ cron.Schedule }

func (f fields) next(t time.Time) time.Time { return f.Next(t.UTC()) }

var parser = cron.NewParser(cron.SecondOptional | cron.Minute | cron.Hour | cron.Dom | cron.Month | cron.Dow | cron.Descriptor)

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
	const example = `grains.Cron("30 6 * * 1-5")`
	if strings.Contains(s.Cron, "TZ=") && !strings.Contains(s.Cron, " ") { // the parser would panic
		return nil, invalid("Cron("+strconv.Quote(s.Cron)+")", "a space and the fields must follow the time zone", example)
	}
	if _, period, ok := strings.Cut(s.Cron, "@every "); ok { // the parser would round it up
		if d, err := time.ParseDuration(period); err == nil && d < MinPeriod {
			return nil, invalid("Cron("+strconv.Quote(s.Cron)+")", "a period is a second or more", `grains.Cron("@every 90s")`)
		}
	}
	parsed, err := parser.Parse(s.Cron)
	if err != nil {
		return nil, invalid("Cron("+strconv.Quote(s.Cron)+")", err.Error(), example)
	}
	if every, ok := parsed.(cron.ConstantDelaySchedule); ok {
		return steps{set, every.Delay}, nil
	}
	f := fields{parsed}
	if f.next(set).IsZero() {
		return nil, invalid("Cron("+strconv.Quote(s.Cron)+")", "there is no such time within five years", example)
	}
	return f, nil
}

// Check says what is wrong with a schedule. The error is a *wire.Invalid.
func Check(s wire.Schedule) error {
	_, err := planOf(s, time.Now())
	return err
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

//go:build inside

package reminder

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func at(text string) time.Time {
	t, err := time.Parse(time.DateTime, text)
	if err != nil {
		panic(err)
	}
	return t
}

func TestWhenTicksAreDue(t *testing.T) {
	t.Parallel()
	set := at("2026-03-27 10:00:30") // a Friday; clocks go forward in Rome on Sunday at two
	for name, c := range map[string]struct {
		schedule wire.Schedule
		want     []string
	}{
		"a period":        {wire.Schedule{Period: 90 * time.Minute}, []string{"2026-03-27 11:30:30", "2026-03-27 13:00:30"}},
		"a time":          {wire.Schedule{At: at("2026-04-01 00:00:00")}, []string{"2026-04-01 00:00:00", ""}},
		"a while":         {wire.Schedule{In: time.Hour}, []string{"2026-03-27 11:00:30", ""}},
		"working days":    {wire.Schedule{Cron: "30 6 * * 1-5"}, []string{"2026-03-30 06:30:00", "2026-03-31 06:30:00"}},
		"names":           {wire.Schedule{Cron: "  0  12  * mar  Sat,sun "}, []string{"2026-03-28 12:00:00", "2026-03-29 12:00:00"}},
		"another zone":    {wire.Schedule{Cron: "CRON_TZ=Europe/Rome 0 6 * * *"}, []string{"2026-03-28 05:00:00", "2026-03-29 04:00:00"}},
		"seconds":         {wire.Schedule{Cron: "*/20 * * * * *"}, []string{"2026-03-27 10:00:40", "2026-03-27 10:01:00"}},
		"a word":          {wire.Schedule{Cron: "@monthly"}, []string{"2026-04-01 00:00:00", "2026-05-01 00:00:00"}},
		"a word and more": {wire.Schedule{Cron: "@every 90m"}, []string{"2026-03-27 11:30:30", "2026-03-27 13:00:30"}},
	} {
		p, err := tickScheduleOf(c.schedule, set)
		require.NoError(t, err, name)
		due := set
		for _, want := range c.want {
			due = p.next(due)
			got := ""
			if !due.IsZero() {
				got = due.UTC().Format(time.DateTime)
			}

			require.Equal(t, want, got, name)
		}
	}
}

func TestSchedulesThatCannotBe(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]wire.Schedule{
		"the schedule of a reminder is empty: it specifies no time; grains.Each(time.Hour) is accepted": {},
		"the schedule of a reminder is Each(100ms): a period is a second or more; grains.Each(time.Minute) is accepted": {Period: 100 *
			time.Millisecond},
		"the schedule of a reminder is In(-1s): it must be positive; grains.In(time.Hour) is accepted": {In: -time.Second},
		"the schedule of a reminder is Retry(3, 0s): both must be positive; Retry(5, time.Minute) is accepted": {In: time.Second,
			Tries: 3},
		`the schedule of a reminder is Cron("0 0 30 2 *"): there is no such date; grains.Cron("30 6 * * 1-5") is accepted`:                                                      {Cron: "0 0 30 2 *"},
		`the schedule of a reminder is Cron("61 * * * *"): the minute 61 is not within 0-59; grains.Cron("30 6 * * 1-5") is accepted`:                                           {Cron: "61 * * * *"},
		`the schedule of a reminder is Cron("@every 1500ms"): @every counts whole seconds, so it would tick every 1s: use grains.Each; grains.Cron("30 6 * * 1-5") is accepted`: {Cron: "@every 1500ms"},
	} {
		err := Check(s)
		require.EqualError(t, err, want)
		require.ErrorAs(t, err, new(*wire.Invalid))
	}
}

func TestRecentSpellingsWaitForTheUpgrade(t *testing.T) {
	t.Parallel()

	table := &view.Table{Members: []view.Member{
		{Addr: "new:1", State: view.Active, Versions: []view.Pair{CronVersion}}, {Addr: "old:1", State: view.Active},
	}}
	require.NoError(t, CheckIn(table, wire.Schedule{Cron: "0 9 * * 0"}))
	require.ErrorContains(t, CheckIn(table, wire.Schedule{Cron: "0 9 * * 7"}), "silo old:1 has an older release, which cannot read Sunday as 7")

	table.Members[1].State = view.Dead
	require.NoError(t, CheckIn(table, wire.Schedule{Cron: "0 9 * * 7"}))
}

func TestAStoredScheduleThatIsRefusedNow(t *testing.T) {
	t.Parallel()

	var log strings.Builder
	s := &Service{Config: Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
	set := at("2026-03-27 10:00:00")
	for text, period := range map[string]time.Duration{"*/90 * * * *": time.Hour, "@every 1500ms": time.Second} {
		log.Reset()
		for _, key := range []string{"a", "b"} {
			e := &entry{grain: wire.NewID("shop.Till", key), Reminder: wire.Reminder{Name: text, Set: set, Schedule: wire.Schedule{Cron: text}}}
			require.Error(t, Check(e.Schedule))
			require.Equal(t, set.Add(period), s.storedSchedule(e).next(set))
		}

		require.Equal(t, 1, strings.Count(log.String(), "no longer accepted"))
	}
}

// What was due during an outage comes as one tick.
func TestMissedTicks(t *testing.T) {
	t.Parallel()

	set := at("2026-03-27 10:00:00")
	now := at("2026-03-30 10:00:00")
	for name, s := range map[string]wire.Schedule{"period": {Period: time.Hour}, "cron": {Cron: "@hourly"}} {
		p, err := tickScheduleOf(s, set)
		require.NoError(t, err)
		due, missed := lastDueTick(p, p.next(set), now)
		require.Equal(t, now, due.UTC(), name)
		require.EqualValues(t, 71, missed, name)

		due, missed = lastDueTick(p, due, now)
		require.Equal(t, now, due.UTC(), name)
		require.Zero(t, missed, name)
	}
}

func TestProgressIsReadAsItWasWritten(t *testing.T) {
	t.Parallel()

	p := progress{upTo: at("2026-03-27 10:00:00"), exceptionUpTo: map[name]time.Time{
		{"a", 1, 1 << 60}: at("2026-03-27 09:00:00"), {"", 2, 3}: at("1970-01-01 00:00:00"),
	}}
	got, err := decodeProgress(p.append(nil))
	require.NoError(t, err)
	require.Equal(t, p, got)

	_, err = decodeProgress([]byte{0x12, 5, 1})
	require.Error(t, err)
}

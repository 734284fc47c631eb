package cron_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	released "github.com/robfig/cron/v3"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/cron"
)

const layout = "2006-01-02 15:04"

// ticks returns the first n after a time, in UTC.
func ticks(t *testing.T, text, after string, n int) (all []string) {
	t.Helper()

	s, err := cron.Parse(text)
	require.NoError(t, err, text)
	require.Empty(t, s.Doubt, text)

	at, err := time.Parse(layout, after)
	require.NoError(t, err)

	for range n {
		at = s.Next(at)
		all = append(all, at.Format(layout))
	}

	return all
}

func TestSpellingsThatMeanTheSame(t *testing.T) {
	t.Parallel()
	for plain, others := range map[string][]string{
		"0 0 * * 0":                {"0 0 * * 7", "0 0 * * SUN", "0 0 * * Sunday", "0 0 * * 7-7", "0 0 * * sun-sun", "@weekly", " @weekly\n", "00\t00 ? * 07"},
		"0 9 * * 0,6":              {"0 9 * * 6,7", "0 9 * * 6-7", "0 9 * * SAT-SUN", "0 9 * * 6-0"},
		"0 9 * * *":                {"0 9 * * 1-7", "0 9 * * 0-7", "0 9 * * mon-sun", "0 9 * * 7-6", "0 0 9 * * *", "0 9 1-31 * 1"},
		"0 9 * * 0,1,3,5":          {"0 9 * * 1-7/2"},
		"0 9 * * 1,3,5":            {"0 9 * * 1/2", "0 9 * * mon-fri/2"},
		"0 * * * *":                {"*/60 * * * *", "@hourly"},
		"0,45 * * * *":             {"*/45 * * * *"},
		"0 0 1 1,4,7,10 *":         {"0 0 1 */3 *", "0 0 1 jan-dec/3 *", "0 0 1 January,apr,7-10/3 *"},
		"TZ=Europe/Rome 0 0 * * *": {"CRON_TZ=Europe/Rome @daily", ` CRON_TZ="Europe/Rome"` + "\n@midnight"},
	} {
		for _, text := range others {
			require.Equal(t, ticks(t, plain, "2026-03-27 10:00", 20), ticks(t, text, "2026-03-27 10:00", 20), text)
		}
	}
}

func TestTicks(t *testing.T) {
	t.Parallel()
	const rome = "CRON_TZ=Europe/Rome " // its clocks change at 01:00 UTC
	for text, times := range map[string][]string{
		"0 0 $ * *":                       {"2028-01-30 00:00", "2028-01-31 00:00", "2028-02-29 00:00", "2028-03-31 00:00", "2028-04-30 00:00"},
		"0 0 15,L 2 *":                    {"2027-01-01 00:00", "2027-02-15 00:00", "2027-02-28 00:00", "2028-02-15 00:00"},
		"0 0 29 2 *":                      {"2096-02-29 00:00", "2104-02-29 00:00"},
		"0 0 30 2 *":                      {"2026-01-01 00:00", "0001-01-01 00:00"},
		"30 4 1,15 * 5":                   {"2026-03-27 10:00", "2026-04-01 04:30", "2026-04-03 04:30"},
		rome + "0,30 2 * * *":             {"2026-03-29 00:00", "2026-03-29 01:00", "2026-03-30 00:00"},
		rome + "30 1-3 * * *":             {"2026-10-24 23:00", "2026-10-24 23:30", "2026-10-25 00:30", "2026-10-25 02:30"},
		rome + "30 * * * *":               {"2026-10-24 23:00", "2026-10-24 23:30", "2026-10-25 00:30", "2026-10-25 01:30", "2026-10-25 02:30"},
		rome + "15 * * * *":               {"2026-03-29 00:00", "2026-03-29 00:15", "2026-03-29 01:15"},
		rome + "0 12 * * *":               {"2040-12-30 00:00", "2040-12-30 11:00", "2040-12-31 11:00", "2041-01-01 11:00"},
		"CRON_TZ=Pacific/Apia 0 9 30 * *": {"2011-12-01 00:00", "2011-12-30 10:00", "2012-01-29 19:00"}, // it had no 30 December
	} {
		require.Equal(t, times[1:], ticks(t, text, times[0], len(times)-1), text)
	}
}

func TestCauses(t *testing.T) {
	t.Parallel()
	for text, cause := range map[string]string{
		" ":                      "it has 0 fields",
		"0 0 6 * * * 2026":       "it has 7 fields",
		"60 * * * *":             "the minute 60 is not within 0-59",
		"0 0 0 * *":              "the day of the month 0 is not within 1-31",
		"0 0 * * 8":              "the day of the week 8 is not within 0-7",
		"0 22-2 * * *":           "the hour 22-2 runs backwards: write 22-23,0-2",
		"0 0 * * fri-mon":        "runs backwards: write 5-6,0-1",
		"0 0 * * 5#3":            "the day of the week 5#3 is not made of numbers, or of names such as sun",
		"H * * * *":              "the minute H is not made of numbers",
		"*/0 * * * *":            "needs a positive number as its step",
		", * * * *":              "the minute has no value",
		"@reboot":                "use a silo.Service",
		"@daily 6":               "nothing may follow @daily",
		"@nightly":               "@nightly is none of",
		"@every 1d":              "a period such as 90s",
		"@every 100ms":           "a period is a second or more",
		"CRON_TZ=UTC":            "the fields must follow the time zone",
		"CRON_TZ=Rome 0 6 * * *": "unknown time zone Rome",
	} {
		_, err := cron.Parse(text)
		require.ErrorContains(t, err, cause, text)
	}
}

func TestDoubts(t *testing.T) {
	t.Parallel()
	for text, doubt := range map[string]string{
		"*/90 * * * *":            "the minute has 60 values and then starts again, so */90 would not tick at steps of 90",
		"0 */36 * * *":            "the hour has 24 values",
		"0 0 */45 * *":            "the day of the month has 31 values",
		"0 0 * * */14":            "the day of the week has 7 values",
		"*-5 * * * *":             "the minute *-5 would mean *",
		"0 0 */2 * 1":             "crons disagree whether a day must match both */2 and 1",
		"0 0 1,* * 1":             "crons disagree",
		"@every 1500ms":           "it would tick every 1s",
		"CRON_TZ=Local 0 6 * * *": "would mean UTC",
		"CRON_TZ= 0 6 * * *":      "would mean UTC",
	} {
		s, err := cron.Parse(text)
		require.NoError(t, err, text)
		require.Contains(t, s.Doubt, doubt, text)
	}
}

// The first releases read schedules with a library. What that accepted may be stored, and ticks as it did while no clock
// changes. What it refused is refused, or is known to be recent.
func TestStoredSchedulesKeepTheirMeaning(t *testing.T) {
	t.Parallel()

	parser := released.NewParser(released.SecondOptional | released.Minute | released.Hour | released.Dom | released.Month | released.Dow | released.Descriptor)
	r := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[r.IntN(len(from))] }
	common := strings.Fields("* * * * * * ? */1 */2 */90 *-3 1 2 5 +3 04 1-5 2-6/2 1/2 3/1 1,4 2, 1,* */3,2")
	rare := strings.Fields("0 7 31 59 jan MAY june Sat sun-tue sat-sun 6-7 7/2 5-1 1-2-3 1/2/3 -1 1- L $ , x")
	compared := 0
	for range 20_000 {
		var parts []string
		for range 5 + r.IntN(2) {
			parts = append(parts, pick(common...))
			if r.IntN(10) == 0 {
				parts[len(parts)-1] = pick(rare...)
			}
		}

		text := strings.Join(parts, pick(" ", "  ", "\t"))
		if r.IntN(10) == 0 {
			text = pick("@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly", "@every 90s", "@every 2500ms", "@every  1h")
		}

		text = pick("", "", "", " ", "TZ=Asia/Tokyo ", "CRON_TZ=Asia/Kolkata  ", "CRON_TZ=Local ",
			"TZ= ", " TZ=UTC ", "TZ=UTC\t ", "TZ='UTC' ") + text + pick("", "", " ")
		old, refused := parser.Parse(text)
		s, err := cron.Parse(text)
		at := time.Unix(1_800_000_000+r.Int64N(1e8), r.Int64N(1e9)).UTC()

		if refused != nil {
			require.True(t, err != nil || s.Recent != "" || s.Doubt != "", "%q: %v", text, refused)
			continue
		}

		if err != nil {
			require.Zero(t, old.Next(at), "%q: %v", text, err) // and so it was never stored
			continue
		}

		require.Empty(t, s.Recent, "%q", text)
		if every, ok := old.(released.ConstantDelaySchedule); ok {
			require.Equal(t, every.Delay, s.Every, "%q", text)
			continue
		}

		for range 3 {
			want := old.Next(at)
			require.Equal(t, want, s.Next(at), "%q after %v", text, at)
			at = want
			if at.IsZero() {
				break
			}
		}

		compared++
	}

	require.Greater(t, compared, 5000)
}

func FuzzParse(f *testing.F) {
	f.Add("CRON_TZ=Europe/Rome 1/9223372036854775807 2 L jan-may/2 6-7", int64(1_800_000_000))
	f.Fuzz(func(t *testing.T, text string, unix int64) {
		if s, err := cron.Parse(text); err == nil && s.Every == 0 {
			at := time.Unix(unix%1e10, 0)
			next := s.Next(at)
			require.True(t, next.IsZero() || next.After(at))
		}
	})
}

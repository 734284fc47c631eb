package cron_test

import (
	"archive/zip"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/cron"
)

var allZones = flag.Bool("all-zones", false, "check schedules in all zones of the time zone database")

// zones returns some whose clocks change in unusual ways, or all.
func zones(t *testing.T) (names []string) {
	if !*allZones {
		return strings.Fields(`UTC Europe/Rome Europe/Dublin America/New_York America/Santiago America/Havana America/Nuuk
			Australia/Lord_Howe Pacific/Chatham Antarctica/Troll Africa/Casablanca Africa/Cairo Asia/Gaza Asia/Kathmandu`)
	}

	root, err := exec.Command("go", "env", "GOROOT").Output()
	require.NoError(t, err)
	database, err := zip.OpenReader(filepath.Join(strings.TrimSpace(string(root)), "lib", "time", "zoneinfo.zip"))
	require.NoError(t, err)
	defer database.Close()

	for _, f := range database.File {
		names = append(names, f.Name)
	}

	require.Greater(t, len(names), 500)
	return names
}

// date is a day of the calendar, with the time at which each of its half hours has come.
type date struct {
	day, weekday int
	came         [48]time.Time
}

// watchClock is the oracle. It looks at a zone's clock every quarter of an hour, and crosses off the half hours of a calendar
// that the clock has reached.
func watchClock(zone *time.Location, year, years int) (calendar []date) {
	first := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
	now := first.AddDate(0, 0, -2)
	shown := func() time.Time {
		c := now.In(zone)
		return time.Date(c.Year(), c.Month(), c.Day(), c.Hour(), c.Minute(), 0, 0, time.UTC)
	}

	for day := first; day.Year() < year+years; day = day.AddDate(0, 0, 1) {
		d := date{day: day.Day(), weekday: int(day.Weekday())}
		for half := range d.came {
			for shown().Before(day.Add(time.Duration(half) * 30 * time.Minute)) {
				now = now.Add(15 * time.Minute)
			}
			d.came[half] = now
		}

		calendar = append(calendar, d)
	}

	return calendar
}

// Jobs at each half hour, daily, on each day of the week and on each day of the month, tick once for each due date.
func TestAJobTicksOnceForEachDate(t *testing.T) {
	t.Parallel()

	names := zones(t)
	ticks := 0
	for _, name := range names {
		zone, err := time.LoadLocation(name)
		require.NoError(t, err)
		calendar := watchClock(zone, 2026, 5)
		jobs := map[string][]*date{}
		for i := range calendar {
			d := &calendar[i]
			for _, days := range []string{"* * *", fmt.Sprint("* * ", d.weekday), fmt.Sprint(d.day, " * *")} {
				jobs[days] = append(jobs[days], d)
			}
		}

		for days, due := range jobs {
			for half := range 48 {
				text := fmt.Sprintf("CRON_TZ=%s %d %d %s", name, half%2*30, half/2, days)
				s, err := cron.Parse(text)
				require.NoError(t, err)

				at := calendar[0].came[0].Add(-time.Second)
				for _, d := range due {
					at = s.Next(at)
					if !at.Equal(d.came[half]) {
						t.Fatalf("%s ticks at %v, and is due at %v", text, at.In(zone), d.came[half].In(zone))
					}
				}

				require.Equal(t, 2031, s.Next(at).In(zone).Year(), text)
				ticks += len(due)
			}
		}
	}

	require.Equal(t, len(names)*48*3*1826, ticks)
	t.Logf("%d ticks in %d zones", ticks, len(names))
}

// A silo may take a reminder over at any moment. It goes on with the same ticks.
func TestTheNextTickIsTheSameFromEachMoment(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"Europe/Rome", "Australia/Lord_Howe", "America/Nuuk", "America/Ciudad_Juarez", "Antarctica/Troll"} {
		zone, err := time.LoadLocation(name)
		require.NoError(t, err)
		calendar := watchClock(zone, 2022, 3)
		for _, half := range []int{0, 2, 3, 4, 5, 47} {
			s, err := cron.Parse(fmt.Sprintf("CRON_TZ=%s %d %d * * *", name, half%2*30, half/2))
			require.NoError(t, err)

			for i, d := range calendar[1:] {
				for at := calendar[i].came[half]; at.Before(d.came[half]); at = at.Add(30 * time.Minute) {
					if got := s.Next(at); !got.Equal(d.came[half]) {
						t.Fatalf("after %v comes %v, and %v is due", at.In(zone), got.In(zone), d.came[half].In(zone))
					}
				}
			}
		}
	}
}

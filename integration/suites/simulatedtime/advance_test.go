package simulatedtime

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func simulate(t *testing.T, config graintest.Config, test func(t *testing.T, c *graintest.Cluster)) {
	t.Parallel()
	config.Grains = Grains()
	synctest.Test(t, func(t *testing.T) { test(t, graintest.StartWith(t, config)) })
}

var three = graintest.Config{Silos: 3}

// soon is how long the transactions of one piece of work may take.
const soon = 250 * time.Millisecond

func entries(t *testing.T, c grains.Caller, name string) []Entry {
	t.Helper()
	all, err := GetDiary(c, name).Entries(t.Context())
	require.NoError(t, err)
	return all
}

func inspect(t *testing.T, c *graintest.Cluster) *cluster.Report {
	t.Helper()
	report, err := c.Inspect(t.Context(), cluster.Inspection{})
	require.NoError(t, err)
	return report
}

// happened requires the entries of want, in order, and each at its time.
func happened(t *testing.T, want, got []Entry) {
	t.Helper()
	require.Len(t, got, len(want))

	for i, e := range got {
		require.Equal(t, want[i].What, e.What, "entry %d", i)
		require.WithinRange(t, e.At, want[i].At, want[i].At.Add(soon), "entry %d", i)
	}
}

// ticks are n ticks, the first one period after from.
func ticks(from time.Time, period time.Duration, n int) (all []Entry) {
	for i := range n {
		all = append(all, Entry{"tick", from.Add(time.Duration(i+1) * period)})
	}
	return all
}

func TestTrialOfThirtyDays(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		first := inspect(t, c)
		start := time.Now()
		run := Trial.At(c, "ada")
		require.NoError(t, run.Start(t.Context(), Customer{"ada"}))
		require.NoError(t, SetDiaryRemind(t.Context(), GetDiary(c, "daily"), grains.Each(Day)))

		before := time.Now()
		c.Advance(30*Day + time.Minute)
		require.Equal(t, 30*Day+time.Minute, time.Since(before))

		happened(t, []Entry{{"begin", start}, {"end", start.Add(30 * Day)}}, entries(t, c, "ada"))
		happened(t, ticks(start, Day, 30), entries(t, c, "daily"))
		_, err := run.Wait(t.Context())
		require.NoError(t, err)
		last := inspect(t, c)
		require.Empty(t, last.Problems)
		require.Equal(t, first.View, last.View, "no silo has lost its lease")
		require.Equal(t, first.Term, last.Term, "there was no election")
		require.Equal(t, first.Silos[0].LedgerTerm, last.Silos[0].LedgerTerm, "there was no election")
	})
}

func TestSagaTimesOutAndIsForgotten(t *testing.T) {
	for name, config := range map[string]graintest.Config{
		"one silo": {}, "five silos with two ledgers": {Silos: 5, Ledgers: 2}, "lag": {Silos: 3, Lag: 20 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, config, func(t *testing.T, c *graintest.Cluster) {
				start := time.Now()
				run := Request.At(c, "ada")
				require.NoError(t, run.Start(t.Context(), Customer{"ada"}))
				c.Advance(3*Day - time.Minute)
				require.Len(t, entries(t, c, "ada"), 1)

				c.Advance(time.Hour)
				_, err := run.Wait(t.Context())
				require.ErrorIs(t, err, txn.ErrTimeout)
				require.WithinDuration(t, start.Add(3*Day), entries(t, c, "ada")[1].At, time.Second)

				c.Advance(Day)
				_, err = run.Status(t.Context())
				require.ErrorIs(t, err, txn.ErrNoRun)
			})
		})
	}
}

func TestCronTicksAndItsEventsArrive(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		require.NoError(t, SetDiaryRemind(t.Context(), GetDiary(c, "rent"), grains.Cron("0 6 1 * *")))
		c.Advance(61 * Day)
		var want []Entry
		for month := time.January; month <= time.March; month++ { // synctest begins in 2000
			want = append(want, Entry{"tick", time.Date(2000, month, 1, 6, 0, 0, 0, time.UTC)})
		}

		happened(t, want, entries(t, c, "rent"))
		heard, err := GetReader(c, "rent").Heard(t.Context())
		require.NoError(t, err)
		happened(t, want, heard)
	})
}

// A durable call is tried at the times at which silos try it that never skip anything.
func TestAdvanceIsLikeSleep(t *testing.T) {
	t.Parallel()

	tries := func(pass func(*graintest.Cluster, time.Duration)) (after []time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			c := graintest.Start(t, 3, Grains())
			start := time.Now()
			require.NoError(t, GetDiary(c, "post").Deliver(t.Context(), start.Add(40*time.Second)))
			pass(c, 80*time.Second)

			for _, e := range entries(t, c, "post") {
				after = append(after, e.At.Sub(start).Round(time.Second))
			}
		})

		return after
	}

	slept := tries(func(_ *graintest.Cluster, d time.Duration) { time.Sleep(d) })
	require.Greater(t, len(slept), 4)
	require.Equal(t, slept, tries((*graintest.Cluster).Advance))
}

func TestGrainsStayInMemoryAsLongAsOnRealSilos(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		ticksOf := func(name string) int {
			n, err := GetDiary(c, name).Ticks(t.Context())
			require.NoError(t, err)
			return n
		}
		require.NoError(t, GetDiary(c, "long").Stay(t.Context(), 10*Day))
		require.NoError(t, GetDiary(c, "short").Stay(t.Context(), Day))
		c.Advance(5*Day + time.Minute)
		require.Equal(t, 5*24, ticksOf("long"))
		require.Zero(t, ticksOf("short"))

		c.Advance(5*Day - 2*time.Minute)
		require.Equal(t, 10*24-1, ticksOf("long"))
		c.Advance(9 * time.Minute)
		require.Equal(t, 10*24, ticksOf("long"), "it was used less than IdleAfter ago")
		c.Advance(15 * time.Minute)
		require.Zero(t, ticksOf("long"))

		// This one comes to silos that have no grains, and without a write. Its timer would tick if it stayed.
		time.AfterFunc(Day, func() { assert.NoError(t, GetDiary(c, "late").Stay(t.Context(), 0)) })
		c.Advance(Day + 70*time.Minute)
		require.Zero(t, ticksOf("late"))
	})
}

func TestWatchesFollowThroughDays(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		written := dataflow.On(c, Written)
		_, err := written.Len(ctx)
		require.NoError(t, err)

		changes := make(chan Entry, 10)
		go func() {
			for change, err := range dataflow.On(c, Uses).Watch(ctx) {
				if err == nil {
					changes <- Entry{fmt.Sprint(change.Born, change.Died, change.Reset), time.Now()}
				}
			}
		}()

		<-changes // the whole view
		start := time.Now()
		require.NoError(t, SetDiaryRemind(ctx, GetDiary(c, "a"), grains.In(2*Day)))
		require.NoError(t, SetDiaryRemind(ctx, GetDiary(c, "b"), grains.In(9*Day)))
		c.Advance(10 * Day)
		require.Len(t, changes, 2)

		happened(t, []Entry{{"[{tick 1}] [] false", start.Add(2 * Day)}, {"[{tick 2}] [{tick 1}] false", start.Add(9 * Day)}}, []Entry{<-changes, <-changes})
		n, err := written.Len(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, n)
	})
}

func TestOthersUseTheClusterMeanwhile(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		var rounds atomic.Int64
		go func() {
			for i := range 3 {
				time.Sleep(7 * time.Hour)
				_, read := GetDiary(c, "ada").Entries(t.Context())
				time.Sleep(time.Hour)

				if read == nil && Tags.At(c.Silo(i), "ada").Add(t.Context(), fmt.Sprint(i)) == nil {
					rounds.Add(1)
				}
			}
		}()

		c.Advance(Day + time.Minute)
		require.EqualValues(t, 3, rounds.Load())

		for i := range 3 {
			n, err := Tags.At(c.Silo(i), "ada").Len(t.Context())
			require.NoError(t, err)
			require.Equal(t, 3, n)
		}
	})
}

func TestDeviceStaysOfflineForDays(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		phone := c.Device("ada")
		c.Advance(6 * time.Hour)
		require.True(t, phone.Status().Online())

		phone.Disconnect()
		require.NoError(t, Tags.At(phone, "ada").Add(t.Context(), "offline"))
		c.Advance(2 * Day)
		phone.Connect()
		require.NoError(t, phone.Flush(t.Context()))
		c.Advance(time.Second)
		has, err := Tags.At(c, "ada").Contains(t.Context(), "offline")
		require.NoError(t, err)
		require.True(t, has)
	})
}

// remindAll sets daily reminders on so many grains that each silo has some. It returns a check of the first days.
func remindAll(t *testing.T, c *graintest.Cluster) (check func(days int)) {
	start := time.Now()
	for i := range 12 {
		require.NoError(t, SetDiaryRemind(t.Context(), GetDiary(c, fmt.Sprint(i)), grains.Each(Day)))
	}

	return func(days int) {
		for i := range 12 {
			happened(t, ticks(start, Day, days), entries(t, c, fmt.Sprint(i)))
		}
	}
}

func active(c *graintest.Cluster) (n int) {
	for _, m := range c.View().Members {
		if m.State == view.Active {
			n++
		}
	}

	return n
}

func TestTimePassesWithoutASilo(t *testing.T) {
	type step = func(c *graintest.Cluster)
	for name, fault := range map[string]struct{ begin, end step }{
		"killed":           {func(c *graintest.Cluster) { c.Kill(0) }, func(c *graintest.Cluster) { c.Restart(0) }},
		"killed meanwhile": {func(c *graintest.Cluster) { time.AfterFunc(time.Hour, func() { c.Kill(1) }) }, func(c *graintest.Cluster) { c.Restart(1) }},
		"cut off":          {func(c *graintest.Cluster) { c.Partition(0) }, (*graintest.Cluster).Heal},
		"paused":           {func(c *graintest.Cluster) { c.Pause(2) }, (*graintest.Cluster).Heal},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, graintest.Config{Silos: 3, Forget: 365 * Day}, func(t *testing.T, c *graintest.Cluster) {
				check := remindAll(t, c)
				c.Advance(Day + time.Hour)
				fault.begin(c)
				c.Advance(Day)
				require.Equal(t, 2, active(c))

				fault.end(c)
				c.Advance(Day)
				require.Equal(t, 3, active(c))

				check(3)
			})
		})
	}
}

func TestSiloThatIsAwayTooLongIsRemovedForGood(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		check := remindAll(t, c)
		c.Kill(0)
		c.Advance(2*Day + time.Minute)
		check(2)

		var members []string
		for _, s := range inspect(t, c).Silos {
			if s.Log != cluster.LogNone {
				members = append(members, s.Addr)
			}
		}

		require.Equal(t, []string{"silo-1:7010", "silo-2:7020"}, members)
	})
}

func TestLeaseOfASiloThatIsCutOffRunsOut(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		c.Advance(Day)
		c.Partition(0)
		c.Advance(time.Minute)
		answer := httptest.NewRecorder()
		c.Silo(0).Handler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		require.Equal(t, http.StatusServiceUnavailable, answer.Code)
		require.Contains(t, answer.Body.String(), "lease")
	})
}

func TestTicksAreMissedWithoutAMajority(t *testing.T) {
	simulate(t, three, func(t *testing.T, c *graintest.Cluster) {
		require.NoError(t, SetDiaryRemind(t.Context(), GetDiary(c, "ada"), grains.Each(time.Hour)))
		c.Kill(0)
		c.Kill(1)
		c.Advance(3*time.Hour + time.Minute)
		back := time.Now()
		c.Restart(0)
		c.Advance(time.Minute)
		got := entries(t, c, "ada")
		require.Len(t, got, 1, "the last tick stands for all")
		require.True(t, got[0].At.After(back))
	})
}

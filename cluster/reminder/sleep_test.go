package reminder_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// A test file inside the package could export this, but Go would then compile the whole silo again for these tests.
//
//go:linkname maxFetched github.com/martinelli-go/martinelli/cluster/reminder.maxFetched
var maxFetched int

// setRoom lowers maxFetched for a test, which must not be parallel.
func setRoom(t *testing.T, n int) {
	before := maxFetched
	require.Greater(t, before, n, "the package has no variable maxFetched any more")
	maxFetched = n
	t.Cleanup(func() { maxFetched = before })
}

func TestTicksSleepOutsideOfMemoryAndComeOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		want := map[string][]time.Duration{}
		got := map[string][]time.Duration{}
		began := time.Now()
		run := method(1, "Run", wire.Traits{Reminder: true}, ticks)
		run.Do = func(_ context.Context, impl any, _ wire.Tick) (struct{}, error) {
			mu.Lock()
			defer mu.Unlock()
			key := impl.(*clock).GrainID().Key()
			got[key] = append(got[key], time.Since(began).Truncate(time.Second))
			return struct{}{}, nil
		}

		c := graintest.Start(t, 3, []grains.Kind{wire.NewKind("Job", wire.KindOptions{}, func(*wire.Grain) *clock { return &clock{} }, run)})
		set := func(n int, at time.Duration) {
			want[fmt.Sprint(n)] = []time.Duration{at}
			require.NoError(t, wire.SetReminder(t.Context(), wire.NewRef(c, "Job", fmt.Sprint(n)), run, grains.At(began.Add(at))))
		}

		until := func(at time.Duration) { c.Advance(time.Until(began.Add(at))) }
		for n := range 60 {
			set(n, time.Duration(1+n%3)*time.Hour+time.Duration(n%4)*31*time.Second)
		}

		until(time.Minute)
		for i := range 3 {
			metrics := httptest.NewRecorder()
			c.Silo(i).Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
			require.Contains(t, metrics.Body.String(), "\nmartinelli_reminders 0\n")
		}

		set(1, 10*time.Minute) // before all that are unloaded
		until(time.Hour - 10*time.Second)
		set(0, 4*time.Hour)           // it was fetched, and leaves memory again
		set(2, time.Hour-time.Second) // behind the cursor
		until(2*time.Hour - 25*time.Second)
		c.Kill(0) // the cursors of the others have passed its ticks
		until(2*time.Hour + 10*time.Second)
		c.Restart(0)
		until(5 * time.Hour)

		mu.Lock()
		defer mu.Unlock()

		require.Equal(t, want, got)
	})
}

// gauge returns the greatest value that one of three silos has.
func gauge(c *graintest.Cluster, name string) int { return slices.Max(gauges(c, name)) }

func gauges(c *graintest.Cluster, name string) (all []int) {
	for i := range 3 {
		metrics := httptest.NewRecorder()
		c.Silo(i).Handler().ServeHTTP(metrics, httptest.NewRequest("GET", "/metrics", nil))
		_, rest, _ := strings.Cut(metrics.Body.String(), "\nmartinelli_"+name+" ")
		n := math.MaxInt
		_, _ = fmt.Sscan(rest, &n)
		all = append(all, n)
	}

	return all
}

func TestRemindersThatRecurSleepBetweenTheirTicks(t *testing.T) {
	for _, ledgers := range []int{0, 2} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) { recurAndSleep(t, ledgers) })
	}
}

func recurAndSleep(t *testing.T, ledgers int) {
	setRoom(t, 4)
	synctest.Test(t, func(t *testing.T) {
		var due atomic.Int64
		kinds, run := job(&due)
		began := time.Now()
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: kinds})
		until := func(at time.Duration) { c.Advance(time.Until(began.Add(at))) }

		for n := range 60 {
			when := []grains.Schedule{grains.Each(time.Hour), grains.Cron("@hourly")}[n%2]
			require.NoError(t, wire.SetReminder(t.Context(), wire.NewRef(c, "Job", fmt.Sprint(n)), run, when))
		}

		until(90 * time.Minute)
		require.EqualValues(t, 60, due.Load())
		require.Zero(t, gauge(c, "reminders"))

		until(2*time.Hour - time.Second)
		c.Kill(0) // its ticks are overdue when its slots move
		until(150 * time.Minute)
		require.EqualValues(t, 120, due.Load())

		c.Restart(0)
		until(210 * time.Minute)
		require.EqualValues(t, 180, due.Load())
		require.Zero(t, gauge(c, "reminders"))
	})
}

func TestCallsThatAreStuckLeaveMemoryAndHoldUpNoOthers(t *testing.T) {
	setRoom(t, 4)
	synctest.Test(t, func(t *testing.T) {
		var fixed atomic.Bool
		var made atomic.Int64
		unblocked := make(chan struct{})
		send := method(1, "Send", wire.Traits{Durable: true}, wire.EmptyCodec)
		send.Do = func(ctx context.Context, impl any, _ struct{}) (none struct{}, _ error) {
			switch key := impl.(*clock).GrainID().Key(); {
			case key == "slow":
				select {
				case <-unblocked:
				case <-ctx.Done():
				}
			case strings.HasPrefix(key, "bad") && !fixed.Load():
				return none, errors.New("no such address")
			}

			made.Add(1)
			return none, nil
		}

		c := graintest.Start(t, 3, []grains.Kind{wire.NewKind("Mail", wire.KindOptions{}, func(*wire.Grain) *clock { return &clock{} }, send)})
		post := func(n int, key func(int) string) {
			for i := range n {
				require.NoError(t, wire.Post(t.Context(), wire.NewRef(c, "Mail", key(i)), send, struct{}{}))
			}
		}

		// Postponed calls are in memory for their tries, at multiples of five seconds. The looks below lie between those.
		time.Sleep(time.Until(time.Now().Truncate(5 * time.Second).Add(5600 * time.Millisecond)))
		post(90, func(i int) string { return fmt.Sprint("bad", i) })

		for range 5 {
			time.Sleep(3 * time.Second)
			require.LessOrEqual(t, gauge(c, "durable_calls_in_memory"), 12)
		}

		post(80, func(int) string { return "slow" })
		post(20, func(i int) string { return fmt.Sprint("good", i) })
		time.Sleep(20 * time.Second)
		require.EqualValues(t, 20, made.Load())

		fixed.Store(true)
		close(unblocked)
		c.Advance(10 * time.Minute)
		require.EqualValues(t, 190, made.Load())
		require.Zero(t, gauge(c, "durable_calls_pending"))
	})
}

func TestPostponedCallsLookLikeOthers(t *testing.T) {
	setRoom(t, 4)
	for _, ledgers := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			send := method(1, "Send", wire.Traits{Durable: true}, wire.EmptyCodec)
			send.Do = func(context.Context, any, struct{}) (struct{}, error) {
				return struct{}{}, errors.New("no such address")
			}
			kinds := []grains.Kind{wire.NewKind("Mail", wire.KindOptions{}, func(*wire.Grain) *clock { return &clock{} }, send)}
			c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: kinds})
			for i := range 60 {
				require.NoError(t, wire.Post(t.Context(), wire.NewRef(c, "Mail", fmt.Sprint(i/3)), send, struct{}{}))
			}

			time.Sleep(time.Minute)
			require.Eventually(t, func() bool { // the count is exact while no call comes into memory or leaves it
				n := gauges(c, "durable_calls_pending")
				return n[0]+n[1]+n[2] == 60 && gauge(c, "durable_calls_in_memory") <= 4
			}, 10*time.Minute, 7*time.Second)

			for i := range 20 {
				calls, err := grains.Reminders(t.Context(), wire.NewRef(c, "Mail", fmt.Sprint(i)))
				require.NoError(t, err)
				require.Len(t, calls, 3)
				require.Zero(t, calls[0].Schedule)
			}
		})
	}
}

func TestABlockThatOutlivesTheSiloOfItsReminderLosesNoTick(t *testing.T) {
	for _, ledgers := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			var due atomic.Int64
			kinds, run := job(&due)
			c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: kinds})
			late := wire.NewID("Job", "late")
			neighbour := 0
			for view.Slot(wire.NewID("Job", fmt.Sprint(neighbour))) != view.Slot(late) {
				neighbour++
			}

			set := func(ctx context.Context, key string) error {
				return wire.SetReminder(ctx, wire.NewRef(c, "Job", key), run, grains.Each(40*time.Second))
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()

			require.NoError(t, set(ctx, fmt.Sprint(neighbour))) // its ticks move the slot's progress
			require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
				require.Zero(t, due.Load(), "the transaction runs once")
				err := set(ctx, late.Key())
				time.Sleep(85 * time.Second) // the note of the second tick covers all that was set at the start
				owner, _ := c.View().Owner(late)
				c.Kill(slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr }))
				time.Sleep(15 * time.Second)

				return err
			}))

			time.Sleep(30 * time.Second)
			require.EqualValues(t, 6, due.Load())
		})
	}
}

func TestABlockThatOutlivesTwoHoldersOfItsReminderLosesNoTick(t *testing.T) {
	for _, ledgers := range []int{0, 2} {
		synctest.Test(t, func(t *testing.T) {
			var due atomic.Int64
			kinds, run := job(&due)
			c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: kinds})
			late := wire.NewID("Job", "late")
			neighbour := 0
			began := time.Now()

			for view.Slot(wire.NewID("Job", fmt.Sprint(neighbour))) != view.Slot(late) {
				neighbour++
			}

			set := func(ctx context.Context, key string) error {
				return wire.SetReminder(ctx, wire.NewRef(c, "Job", key), run, grains.Each(40*time.Second))
			}
			until := func(at time.Duration) { time.Sleep(time.Until(began.Add(at))) }
			holder := func() int {
				owner, _ := c.View().Owner(late)
				return slices.IndexFunc([]int{0, 1, 2}, func(i int) bool { return c.Silo(i).Addr() == owner.Addr })
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()

			require.NoError(t, set(ctx, fmt.Sprint(neighbour))) // its ticks move the slot's progress
			require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
				require.Zero(t, due.Load(), "the transaction runs once")
				first := holder()
				err := set(ctx, late.Key())
				c.Kill(first) // it has told nobody of the reminder
				until(45 * time.Second)
				c.Restart(first)
				until(85 * time.Second)
				c.Kill(holder())
				until(100 * time.Second)

				return err
			}))

			until(130 * time.Second)
			require.EqualValues(t, 6, due.Load())
		})
	}
}

func TestConfirmedRemindersLeaveMemoryAndRepeatNoBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var due atomic.Int64
		kinds, run := job(&due)
		began := time.Now()
		c := graintest.Start(t, 3, kinds)
		ref := func(n int) wire.Ref { return wire.NewRef(c, "Job", fmt.Sprintf("%0500d", n)) } // too long for one write
		for n := range 150 {
			require.NoError(t, wire.SetReminder(t.Context(), ref(n), run, grains.Cron("1 * * * *")))
		}

		time.Sleep(time.Until(began.Add(65 * time.Second)))
		require.EqualValues(t, 150, due.Load())
		require.Zero(t, gauge(c, "reminders"))

		runs := 0
		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			runs++
			return wire.ClearReminder(ctx, ref(0), run)
		}))

		require.Equal(t, 1, runs)
	})
}

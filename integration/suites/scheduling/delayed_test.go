package scheduling

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

var errUndo = errors.New("undo")

var tenant = grains.NewValue[string]("scheduling.tenant")

func in(d time.Duration) time.Time { return time.Now().Add(d).UTC() }

func TestADelayedCallRunsAtItsTime(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, f *fixture) {
		due := map[int64]time.Time{}
		checkContext := func(ctx context.Context, _ Self) error {
			assert.Equal(t, "acme", tenant.Of(ctx))
			assert.NotEmpty(t, grains.CallKey(ctx))
			return nil
		}

		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			for _, delay := range []time.Duration{0, 300 * time.Millisecond, 2900 * time.Millisecond, 30*24*time.Hour + 700*time.Millisecond} {
				id := f.action(checkContext)
				due[id] = in(delay)
				assert.NoError(t, GetRoom(grains.Delayed(c, fmt.Sprint(id), due[id]), "room").Ring(tenant.With(ctx, "acme"), id))
			}
		})
		f.Advance(31 * 24 * time.Hour)

		for id, at := range due {
			f.requireRanAt(id, at)
		}
		require.Empty(t, f.reminders("room"))
	})
}

// In dapr/dapr#973, each registration under one name added a reminder.
func TestANameMeansTheSameToAllCallers(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		var replaced, cancelled []int64
		due := in(time.Minute)

		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			replaced = append(replaced, f.newID())
			assert.NoError(t, GetRoom(grains.Delayed(c, "a/b", due), "room").Knock(ctx, replaced[len(replaced)-1]))

			cancelled = append(cancelled, f.newID())
			assert.NoError(t, GetRoom(grains.Delayed(f, "b", due), "room").Ring(f.ctx, cancelled[len(cancelled)-1]))
			assert.NoError(t, grains.CancelDelayed(ctx, GetRoom(c, "room"), "b"))
			assert.NoError(t, grains.CancelDelayed(ctx, GetRoom(c, "room"), "b"), "there is none")
			assert.Len(t, f.reminders("room"), 1)
		})

		last, elsewhere := f.newID(), f.newID()
		require.NoError(t, GetRoom(grains.Delayed(f, "a/b", due.Add(-time.Second)), "room").Ring(f.ctx, last))
		require.NoError(t, GetRoom(grains.Delayed(f, "a/b", due), "other").Ring(f.ctx, elsewhere))
		f.Advance(2 * time.Minute)

		f.requireRanAt(last, due.Add(-time.Second))
		f.requireRanAt(elsewhere, due)
		for _, id := range append(replaced, cancelled...) {
			require.Empty(t, f.runsOf(id))
		}
	})
}

func TestDelayingAndCancellingArePartOfATransaction(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, f *fixture) {
		var made, notMade []int64
		due := in(time.Minute)

		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			for _, result := range []error{nil, errUndo} {
				key := f.newKey()
				before := f.newID()
				after := f.newID()
				assert.NoError(t, GetRoom(grains.Delayed(c, "before", due), key).Ring(ctx, before))

				assert.Equal(t, result, txn.Atomic(ctx, c, func(ctx context.Context) error {
					room := GetRoom(grains.Delayed(c, "after", due), key)
					assert.NoError(t, errors.Join(grains.CancelDelayed(ctx, room, "before"), room.Ring(ctx, after)))
					return result
				}))

				if result != nil {
					before, after = after, before
				}
				made = append(made, after)
				notMade = append(notMade, before)
			}
		})
		f.Advance(2 * time.Minute)

		for i := range made {
			f.requireRanAt(made[i], due)
			require.Empty(t, f.runsOf(notMade[i]))
		}
	})
}

// In dapr/dapr#1969, a reminder could not unregister itself.
func TestADelayedCallCanRepeatAndCancelItself(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		var id int64
		id = f.action(func(ctx context.Context, self Self) error {
			if len(f.runsOf(id)) < 3 {
				return GetRoom(grains.Delayed(self, "again", in(time.Hour)), "room").Ring(ctx, id)
			}

			return errors.Join(grains.CancelDelayed(ctx, self, "again"), errUndo)
		})

		first := in(time.Hour)
		require.NoError(t, GetRoom(grains.Delayed(f, "again", first), "room").Ring(f.ctx, id))
		f.Advance(5 * time.Hour)

		require.Len(t, f.runsOf(id), 3)
		require.WithinRange(t, f.runsOf(id)[2], first.Add(2*time.Hour), first.Add(2*time.Hour+time.Second))
		require.Empty(t, f.reminders("room"))
	})
}

func TestACallThatWaitsForItsTurnCanBeCancelled(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		id := f.newID()
		require.NoError(t, GetRoom(grains.Delayed(f, "ring", in(time.Second)), "room").Ring(f.ctx, id))
		require.NoError(t, GetRoom(f, "room").Poke(f.ctx, f.action(func(context.Context, Self) error {
			time.Sleep(5 * time.Second)
			return nil
		})))

		time.Sleep(2 * time.Second)
		require.NoError(t, grains.CancelDelayed(f.ctx, GetRoom(f, "room"), "ring"))
		time.Sleep(5 * time.Second)

		require.Empty(t, f.runsOf(id))
	})
}

// The cancellation does not wait for an attempt that has its turn, but that attempt's transaction sees it.
func TestATransactionOfACancelledCallDoesNotFindIt(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, f *fixture) {
		var found [][]grains.Reminder
		list := func(ctx context.Context, self Self) error {
			listed, err := txn.AtomicValue(ctx, self, func(ctx context.Context) ([]grains.Reminder, error) {
				if err := self.Count(ctx); err != nil {
					return nil, err
				}
				return grains.Reminders(ctx, self)
			})

			f.mu.Lock()
			defer f.mu.Unlock()
			found = append(found, listed)

			return err
		}

		id := f.action(func(ctx context.Context, self Self) error {
			assert.NoError(t, list(ctx, self))
			time.Sleep(5 * time.Second)
			return list(ctx, self)
		})
		require.NoError(t, GetRoom(grains.Delayed(f, "ring", in(0)), "room").Ring(f.ctx, id))
		time.Sleep(2 * time.Second)

		began := time.Now()
		require.NoError(t, grains.CancelDelayed(f.ctx, GetRoom(f, "room"), "ring"))
		require.Less(t, time.Since(began), time.Second)
		time.Sleep(5 * time.Second)

		f.mu.Lock()
		defer f.mu.Unlock()
		require.Len(t, found, 2)
		require.Len(t, found[0], 1)
		require.Empty(t, found[1])
	})
}

// In microsoft/service-fabric-issues#178, a reminder that had fired came back after a restart.
func TestDelayedCallsSurviveARestartUntilTheyHaveRun(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, f *fixture) {
		early := f.newID()
		late := f.newID()
		lateDue := in(time.Hour)
		require.NoError(t, GetRoom(grains.Delayed(f, "early", in(time.Second)), "room").Ring(f.ctx, early))
		require.NoError(t, GetRoom(grains.Delayed(f, "late", lateDue), "room").Ring(f.ctx, late))
		time.Sleep(3 * time.Second)

		f.restartAll()
		f.Advance(2 * time.Hour)

		require.Len(t, f.runsOf(early), 1)
		f.requireRanAt(late, lateDue)
	})
}

func TestDelayedCallsAreListedAndErased(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		id := f.newID()
		due := in(time.Hour)
		require.NoError(t, GetRoom(grains.Delayed(f, "wake-up", due.In(time.FixedZone("JST", 9*60*60))), "room").Ring(f.ctx, id))

		listed := f.reminders("room")
		require.Len(t, listed, 1)
		require.Equal(t, "Ring/wake-up", listed[0].Name)
		require.Equal(t, grains.At(due), listed[0].Schedule)

		var records []cluster.Record
		for record, err := range f.data().Get(f.ctx, roomKind, "room") {
			require.NoError(t, err)
			records = append(records, record)
		}
		require.Len(t, records, 1)
		require.Equal(t, "Ring", records[0].State)
		require.Contains(t, string(records[0].Value), `"name":"wake-up"`)
		require.Contains(t, string(records[0].Value), due.Format(`"at":"`+time.RFC3339Nano))

		f.erase("room")
		f.Advance(2 * time.Hour)
		require.Empty(t, f.runsOf(id))
	})
}

func TestADelayedCallThatFailsBecomesADeadLetterOfItsMethod(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		id := f.action(func(context.Context, Self) error { return errUndo })
		due := in(time.Second)
		require.NoError(t, GetRoom(grains.Delayed(f, "visit", due), "room").Knock(f.ctx, id))
		time.Sleep(5 * time.Second)

		page, err := f.Silo(0).DeadLetters(f.ctx, cluster.DeadLetterQuery{})
		require.NoError(t, err)
		require.Len(t, page.Letters, 1)
		require.Equal(t, "Knock", page.Letters[0].Method)
		require.Len(t, f.runsOf(id), 2)
	})
}

func TestWhatDelayedRefuses(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		id := f.newID()

		f.fromEverywhere(func(ctx context.Context, c grains.Caller) {
			later := grains.Delayed(c, "name", in(time.Hour))
			room := GetRoom(later, "room")
			twice := GetRoom(grains.Delayed(later, "other", in(time.Hour)), "room")
			for _, err := range []error{room.Run(ctx, id), room.Poke(ctx, id), grains.SetAlwaysActive(ctx, room), twice.Ring(ctx, id)} {
				assert.ErrorIs(t, err, grains.ErrNoSuchMethod)
				assert.ErrorContains(t, err, "//grain:durable")
			}

			for _, name := range []string{"", "\xff", strings.Repeat("n", 257)} {
				assert.ErrorAs(t, GetRoom(grains.Delayed(c, name, in(0)), "room").Ring(ctx, id), new(*grains.Invalid))
				assert.ErrorAs(t, grains.CancelDelayed(ctx, room, name), new(*grains.Invalid))
			}
			for _, due := range []time.Time{{}, time.Now().AddDate(9000, 0, 0)} {
				assert.ErrorAs(t, GetRoom(grains.Delayed(c, "name", due), "room").Ring(ctx, id), new(*grains.Invalid))
			}
		})

		require.Zero(t, f.activationsOf("room"))
	})
}

func TestACallCanBeReplacedWhenItsGrainIsFull(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		id := f.newID()
		due := time.Date(9999, time.December, 31, 0, 0, 0, 0, time.UTC)
		delay := func(ctx context.Context, c grains.Caller, n int) error {
			return GetRoom(grains.Delayed(c, fmt.Sprint(n), due), "room").Ring(ctx, id)
		}

		require.NoError(t, GetRoom(f, "room").Run(f.ctx, f.action(func(ctx context.Context, self Self) error {
			return txn.Atomic(ctx, self, func(ctx context.Context) (err error) {
				for n := 0; n < 1024 && err == nil; n++ {
					err = delay(ctx, self, n)
				}
				return err
			})
		})))

		require.ErrorIs(t, delay(f.ctx, f, 1024), grains.ErrOverloaded)
		require.NoError(t, delay(f.ctx, f, 7))

		time.Sleep(time.Second)
		require.Empty(t, f.runsOf(id))
	})
}

func TestAClientNeedsTwoPermissionsToDelayACall(t *testing.T) {
	t.Parallel()

	for allowed, want := range map[string]error{"Ring": grains.ErrDenied, "ClearReminder": grains.ErrDenied, "Ring ClearReminder": nil} {
		t.Run(allowed, func(t *testing.T) {
			onCluster(t, allowing(strings.Fields(allowed)...), func(t *testing.T, f *fixture) {
				for _, c := range []grains.Caller{f, f.session()} {
					require.ErrorIs(t, GetRoom(grains.Delayed(c, "name", in(time.Hour)), "room").Ring(f.ctx, f.newID()), want)

					err := grains.CancelDelayed(f.ctx, GetRoom(c, "room"), "name")
					require.Equal(t, allowed == "Ring", errors.Is(err, grains.ErrDenied), "%v", err)
				}
			})
		})
	}
}

package background

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// slowWork counts the calls of Work and Ring. The call "slow" takes an hour.
func slowWork(ran *tally) bodies {
	count := func(ctx context.Context, c Call) error {
		ran.add(c.Method + " " + c.What)
		if c.What == "slow" {
			return sleep(ctx, time.Hour)
		}
		return nil
	}

	return bodies{"Work": count, "Ring": count}
}

func TestCallsAreStoredWhileASlowMethodRuns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var ran tally
		c := graintest.Start(t, 3, slowWork(&ran).kinds())
		ctx := t.Context()
		require.NoError(t, GetHand(c, "a").Work(ctx, "slow"))
		time.Sleep(100 * time.Millisecond)

		began := time.Now()
		var callers sync.WaitGroup
		for i, from := range []grains.Caller{c, c.Silo(0), c.Silo(1), c.Silo(2)} {
			callers.Go(func() { assert.NoError(t, GetHand(from, "a").Work(ctx, fmt.Sprint("plain", i))) })
			callers.Go(func() {
				assert.NoError(t, txn.Atomic(ctx, from, func(ctx context.Context) error {
					if err := GetHand(from, "a").Work(ctx, fmt.Sprint("first", i)); err != nil {
						return err
					}
					return GetHand(from, "a").Work(ctx, fmt.Sprint("second", i))
				}))
			})
		}
		callers.Wait()
		require.ErrorIs(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
			assert.NoError(t, GetHand(c, "a").Work(ctx, "undone"))
			return assert.AnError
		}), assert.AnError)
		require.Equal(t, 13, pending(t, c, "a"))
		require.Less(t, time.Since(began), 2*time.Second)

		c.Advance(time.Hour + 5*time.Minute)
		for i := range 4 {
			for _, what := range []string{"plain", "first", "second"} {
				require.Equal(t, 1, ran.of(fmt.Sprint("Work ", what, i)), "%s %d", what, i)
			}
		}
		require.Zero(t, ran.of("Work undone"))
		require.Zero(t, pending(t, c, "a"))
	})
}

// The tick and the call already wait for their turn, at an activation that has seen them stored.
func TestWorkIsWithdrawnWhileASlowMethodRuns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var ran tally
		script := slowWork(&ran)
		script["Do"] = func(ctx context.Context, c Call) error {
			if err := GetHand(c.Self, "a").Work(ctx, "unwanted"); err != nil {
				return err
			}
			return sleep(ctx, 10*time.Second)
		}

		c := graintest.Start(t, 3, script.kinds())
		ctx := t.Context()
		hand := GetHand(c, "a")
		require.NoError(t, SetHandRing(ctx, hand, grains.In(time.Second)))
		go func() { assert.NoError(t, hand.Do(ctx, "")) }()
		time.Sleep(5 * time.Second)

		waiting, err := grains.Reminders(ctx, hand)
		require.NoError(t, err)
		require.Len(t, waiting, 2)
		require.NoError(t, ClearHandRing(ctx, hand))
		require.NoError(t, grains.ClearReminder(ctx, hand, waiting[1]))
		time.Sleep(time.Minute)
		require.Zero(t, ran.of("Ring ")+ran.of("Work unwanted"))
	})
}

func TestASlowMethodKeepsWhatOthersHaveStored(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var ran tally
		script := slowWork(&ran)
		script["Do"] = func(ctx context.Context, c Call) error {
			for i := range 10 {
				if err := GetHand(c.Self, "a").Work(ctx, fmt.Sprint("own", i)); err != nil {
					return err
				}
				time.Sleep(time.Second)
			}

			assert.Zero(t, ran.of("Work own0"), "the method has lost its turn")
			return nil
		}

		c := graintest.Start(t, 3, script.kinds())
		ctx := t.Context()
		go func() { assert.NoError(t, GetHand(c, "a").Do(ctx, "")) }()

		for i := range 10 {
			time.Sleep(time.Second / 2)
			require.NoError(t, GetHand(c, "a").Work(ctx, fmt.Sprint("other", i)))
		}

		time.Sleep(time.Minute)
		for i := range 10 {
			require.Equal(t, []int{1, 1}, []int{ran.of(fmt.Sprint("Work own", i)), ran.of(fmt.Sprint("Work other", i))}, i)
		}
	})
}

func TestABlockStoresACallAndCallsAGrainThatIsAlwaysBusy(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var ran tally
		script := slowWork(&ran)
		script["Hurry"] = func(ctx context.Context, _ Call) error { return sleep(ctx, 3*time.Second) }
		c := graintest.Start(t, 3, script.kinds())
		hand := GetHand(c, "a")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		go func() {
			for sleep(ctx, 2900*time.Millisecond) == nil {
				_ = hand.Hurry(ctx, "")
			}
		}()

		time.Sleep(10 * time.Second)
		store := func(ctx context.Context) error { return hand.Work(ctx, "once") }
		call := func(ctx context.Context) error { return hand.Do(ctx, "") }
		for _, order := range [][]func(context.Context) error{{store, call}, {call, store}} {
			require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
				if err := order[0](ctx); err != nil {
					return err
				}
				return order[1](ctx)
			}))
		}

		cancel()
		time.Sleep(time.Minute)
		require.Equal(t, 2, ran.of("Work once"))
	})
}

func TestAWaitOutlastsASlowStep(t *testing.T) {
	bubble(t, func(t *testing.T) {
		slow := func(ctx context.Context, _ grains.Caller, _ *string) error { return sleep(ctx, 3*time.Minute) }
		saga := txn.Saga("buy", txn.Step(slow, nil).Named("slow").Timeout(4*time.Minute))
		c := graintest.Start(t, 1, kindsOf(saga))
		require.NoError(t, saga.At(c, "a").Start(t.Context(), "data"))
		time.Sleep(time.Second)
		data, err := saga.At(c, "a").Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, "data", data)
	})
}

func TestRequestsAboutRemindersDoNotWaitForTheBacklog(t *testing.T) {
	for _, each := range []time.Duration{30 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second} {
		t.Run(each.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var ran tally
				c := graintest.Start(t, 3, bodies{"Work": func(ctx context.Context, c Call) error {
					ran.add(c.What)
					return sleep(ctx, each)
				}}.kinds())

				ctx := t.Context()
				hand := GetHand(c, "a")
				began := time.Now()

				for i := range 40 {
					require.NoError(t, hand.Work(ctx, fmt.Sprint(i)))
				}

				require.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return hand.Work(ctx, "40") }))
				time.Sleep(10 * time.Millisecond)
				require.NoError(t, hand.Work(ctx, "withdrawn"))
				waiting, err := grains.Reminders(ctx, hand)
				require.NoError(t, err)
				require.NoError(t, grains.ClearReminder(ctx, hand, waiting[len(waiting)-1]))
				require.Less(t, time.Since(began), 300*time.Millisecond)

				time.Sleep(50*each + 5*time.Second)
				for i := range 41 {
					require.Equal(t, 1, ran.of(fmt.Sprint(i)), i)
				}

				require.Zero(t, ran.of("withdrawn"))
				require.Zero(t, pending(t, c, "a"))
			})
		})
	}
}

// Each call of the backlog is a transaction that changes the grain's reminders, so requests need the grain's own turn.
func TestARequestThatNeedsTheTurnOvertakesTheBacklog(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var ran tally
		c := graintest.Start(t, 1, bodies{
			"Do": func(ctx context.Context, c Call) (err error) {
				for range 20 {
					err = errors.Join(err, GetHand(c.Self, "a").Work(ctx, ""))
				}
				return err
			},
			"Work": func(ctx context.Context, c Call) error {
				defer ran.add("")
				return txn.Atomic(ctx, c.Self, func(ctx context.Context) error {
					return errors.Join(SetHandRing(ctx, c.Self, grains.In(time.Hour)), sleep(ctx, 730*time.Millisecond))
				})
			},
		}.kinds())

		ctx := t.Context()
		require.NoError(t, GetHand(c, "desk").Do(ctx, ""))
		time.Sleep(time.Second)
		require.NoError(t, GetHand(c, "a").Hurry(ctx, ""))
		require.Less(t, ran.of(""), 5)

		time.Sleep(20 * time.Second)
		require.Equal(t, 20, ran.of(""))
	})
}

func TestALoopStoresMoreCallsThanAGrainHolds(t *testing.T) {
	for name, inTxn := range map[string]bool{"plain calls": false, "in transactions": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var ran tally
				c := graintest.Start(t, 1, bodies{"Work": func(ctx context.Context, _ Call) error {
					defer ran.add("")
					return sleep(ctx, 300*time.Millisecond)
				}}.kinds())

				ctx := t.Context()
				const calls = 40
				store := func(ctx context.Context) error { return GetHand(c, "a").Work(ctx, strings.Repeat("x", 100<<10)) }
				for i := range calls {
					if inTxn {
						require.NoError(t, txn.Atomic(ctx, c, store), i)
					} else {
						require.NoError(t, store(ctx), i)
					}
				}

				time.Sleep(5 * time.Second)
				require.Equal(t, calls, ran.of(""))
				require.Zero(t, pending(t, c, "a"))
			})
		})
	}
}

func TestAFullGrainWithoutProgressRefusesCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := graintest.Start(t, 1, slowWork(new(tally)).kinds())
		ctx := t.Context()
		hand := GetHand(c, "a")
		large := strings.Repeat("x", 600<<10)
		require.NoError(t, hand.Work(ctx, "slow"))
		time.Sleep(2 * time.Second)
		require.NoError(t, hand.Work(ctx, large))

		began := time.Now()
		for range 3 {
			require.ErrorIs(t, hand.Work(ctx, large), grains.ErrOverloaded)
		}

		require.Less(t, time.Since(began), 6*time.Second, "only the first call waits")
		require.Equal(t, 2, pending(t, c, "a"))
	})
}

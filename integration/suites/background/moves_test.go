package background

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Each hand has a tick that ends while a silo is drained.
func TestWorkThatEndsDuringAMoveIsNotRepeated(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var began tally
		c := graintest.Start(t, 3, bodies{"Ring": func(_ context.Context, c Call) error {
			began.add(c.Self.Key())
			time.Sleep(3 * time.Second)
			return nil
		}}.kinds())

		for i := range 3 {
			for _, key := range hands {
				require.NoError(t, SetHandRing(t.Context(), GetHand(c, key), grains.In(time.Second)))
			}

			time.Sleep(2 * time.Second)
			require.NoError(t, c.Stop(t.Context(), i))
			time.Sleep(10 * time.Second)

			for _, key := range hands {
				require.Equal(t, i+1, began.of(key), key)
				require.Zero(t, pending(t, c, key))
			}

			c.Restart(i)
			c.Settle()
		}
	})
}

// The silo dies after it has stored the letter, while the sweep waits for the grain's turn.
func TestWorkThatSucceedsAfterAllLeavesNoLetter(t *testing.T) {
	for name, test := range map[string]struct {
		tries int
		order func(context.Context, Hand) error
	}{
		"tick": {1, func(ctx context.Context, h Hand) error { return SetHandRing(ctx, h, grains.In(time.Second)) }},
		"call": {3, func(ctx context.Context, h Hand) error { return h.Hurry(ctx, "") }},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var tries tally
				last := make(chan struct{})
				work := func(context.Context, Call) error {
					switch n := tries.add(""); {
					case n > test.tries:
						return nil
					case n == test.tries:
						close(last)
						time.Sleep(time.Second)
					}

					return errBroken
				}

				c := graintest.Start(t, 1, bodies{
					"Ring": work, "Hurry": work,
					"Do": func(ctx context.Context, _ Call) error { return sleep(ctx, time.Hour) },
				}.kinds())
				require.NoError(t, test.order(t.Context(), GetHand(c, "a")))
				<-last
				go GetHand(c.Silo(0), "a").Do(t.Context(), "") // it is killed
				time.Sleep(1500 * time.Millisecond)
				require.Len(t, letters(t, c.Silo(0)), 1)

				c.Kill(0)
				c.Restart(0)
				time.Sleep(10 * time.Second)
				require.Equal(t, test.tries+1, tries.of(""))
				require.Empty(t, letters(t, c.Silo(0)))
				require.Zero(t, pending(t, c, "a"))
			})
		})
	}
}

// The next try finds its reminder cleared. It has no error, but its method has not run.
func TestATryThatIsWithdrawnLeavesTheLetter(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries tally
		var restarted atomic.Bool
		last := make(chan struct{})
		c := graintest.Start(t, 1, bodies{
			"Ring": func(context.Context, Call) error {
				if tries.add("") == 1 {
					close(last)
					time.Sleep(time.Second)
				}
				return errBroken
			},
			"Do": func(ctx context.Context, _ Call) error { return sleep(ctx, time.Hour) },
			"OnActivate": func(ctx context.Context, c Call) error {
				if restarted.Load() {
					return ClearHandRing(ctx, c.Self)
				}
				return nil
			},
		}.kinds())
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "a"), grains.In(time.Second)))

		<-last
		go GetHand(c.Silo(0), "a").Do(t.Context(), "") // it is killed
		time.Sleep(1500 * time.Millisecond)
		c.Kill(0)
		restarted.Store(true)
		c.Restart(0)
		time.Sleep(10 * time.Second)
		require.Equal(t, 1, tries.of(""))
		require.Zero(t, pending(t, c, "a"))
		require.Len(t, letters(t, c.Silo(0)), 1)
	})
}

func TestAnotherTryIsForTheSameTickAfterARestart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ticks := make(chan grains.Tick, 100)
		c := graintest.Start(t, 1, bodies{"Ring": func(_ context.Context, c Call) error {
			ticks <- c.Tick
			if c.Tick.Try == 0 {
				return errBroken
			}
			return nil
		}}.kinds())
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "a"), grains.Each(10*time.Second).Retry(5, time.Hour)))

		c.Kill(0)
		time.Sleep(31 * time.Second)
		c.Restart(0)
		first := <-ticks
		require.GreaterOrEqual(t, first.Missed, int64(2))

		time.Sleep(2 * time.Second)
		c.Kill(0)
		c.Restart(0)
		second, third := <-ticks, <-ticks
		require.WithinDuration(t, first.Due, second.Due, 0)
		require.Equal(t, []int64{first.Missed, 1}, []int64{second.Missed, second.Try})
		require.True(t, third.Due.After(first.Due))
	})
}

// Three hot hands of one silo each share their slot with one that works for minutes.
func TestAMoveByLoadFailsNoCallBehindALongJob(t *testing.T) { moveByLoad(t, false) }

func TestAMoveByLoadFailsNoCallBehindALongAction(t *testing.T) { moveByLoad(t, true) }

func moveByLoad(t *testing.T, action bool) {
	bubble(t, func(t *testing.T) {
		rule := dataflow.TriggerEach("arm", dueDates, func(ctx context.Context, _ grains.Caller, _ string) error { return sleep(ctx, 50*time.Second) })
		kinds := append(bodies{"Hurry": func(ctx context.Context, _ Call) error { return sleep(ctx, 100*time.Second) }}.kinds(),
			variable.RegisterKindBy(dueDates, wire.UintCodec[uint64]()), rule.Kind())
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: kinds, BalanceEvery: time.Second})
		time.Sleep(6 * time.Second)
		table := c.View()

		next := 0
		find := func(fits func(grains.ID) bool) Hand {
			for next++; !fits(GetHand(c, fmt.Sprint(next)).GrainID()); next++ {
			}
			return GetHand(c, fmt.Sprint(next))
		}

		var callers sync.WaitGroup
		for range 3 {
			hot := find(func(id grains.ID) bool {
				m, _ := table.Owner(id)
				return m.Addr == table.Living()[0].Addr
			})

			if slot := table.Slot(hot.GrainID()); action {
				key := find(func(id grains.ID) bool { return table.Slot(wire.NewID(rule.Kind().Name(), id.Key())) == slot }).GrainID().Key()
				setDue(t, c, 1, key)
			} else {
				require.NoError(t, find(func(id grains.ID) bool { return table.Slot(id) == slot }).Hurry(t.Context(), ""))
			}

			callers.Go(func() {
				for i := range 12_000 {
					began := time.Now()
					if !assert.NoError(t, hot.Do(t.Context(), "")) || !assert.Less(t, time.Since(began), time.Second) {
						return
					}

					if i%10 == 0 {
						time.Sleep(5 * time.Millisecond)
					}
				}
			})
		}

		callers.Wait()
		c.Advance(2 * time.Minute)
	})
}

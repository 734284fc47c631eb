package background

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// bodies are those of methods, by name. The others return nil.
type bodies map[string]Script

func (b bodies) kinds() []grains.Kind {
	return Grains(func(ctx context.Context, c Call) error {
		if body := b[c.Method]; body != nil {
			return body(ctx, c)
		}
		return nil
	})
}

// tally counts by name.
type tally struct {
	mu sync.Mutex
	n  map[string]int
}

func (t *tally) add(name string) int {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.n == nil {
		t.n = map[string]int{}
	}

	t.n[name]++
	return t.n[name]
}

func (t *tally) of(name string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.n[name]
}

func bubble(t *testing.T, f func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, f)
}

// hands have these keys. On three silos some are on the silo of the grain that calls them, and some are not.
var hands = strings.Fields("a b c d e f g h")

// toAll has one grain make a durable call of each hand.
func toAll(method func(Hand, context.Context, string) error) Script {
	return func(ctx context.Context, c Call) (err error) {
		for _, key := range hands {
			err = errors.Join(err, method(GetHand(c.Self, key), ctx, c.What))
		}
		return err
	}
}

func pending(t *testing.T, c grains.Caller, key string) int {
	t.Helper()
	left, err := grains.Reminders(t.Context(), GetHand(c, key))
	require.NoError(t, err)
	return len(left)
}

func letters(t *testing.T, s *silo.Silo) []silo.DeadLetter {
	t.Helper()
	page, err := s.DeadLetters(t.Context(), silo.DeadLetterQuery{Limit: 1000})
	require.NoError(t, err)
	return page.Letters
}

func sleep(ctx context.Context, d time.Duration) error { return backoff.Wait(ctx, d) }

func TestAMethodMayTakeHours(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var began tally
		slow := func(ctx context.Context, c Call) error {
			_, bounded := ctx.Deadline()
			assert.False(t, bounded, "the calls that it makes would wait for a day")
			began.add(c.Self.Key())
			return sleep(ctx, 2*time.Hour)
		}

		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Work), "Work": slow, "Ring": slow}.kinds())
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), ""))
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "bell"), grains.In(time.Second)))
		c.Advance(2*time.Hour + time.Minute)

		for _, key := range append([]string{"bell"}, hands...) {
			require.Equal(t, 1, began.of(key), key)
		}

		require.Zero(t, pending(t, c, "desk")+pending(t, c, "bell"))
		require.Empty(t, letters(t, c.Silo(0)))
	})
}

// Each hand has two calls, so one waits for the other. That wait is no try, and no part of the timeout.
func TestEachTryHasItsTimeoutAndCounts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries tally
		hang := func(timeout time.Duration) Script {
			return func(ctx context.Context, c Call) error {
				began := time.Now()
				end, _ := ctx.Deadline()
				<-ctx.Done()
				assert.Equal(t, timeout, time.Since(began))
				assert.Equal(t, timeout, end.Sub(began))

				tries.add(c.Self.Key() + c.What)
				return ctx.Err()
			}
		}

		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Hurry), "Hurry": hang(2 * time.Minute), "Chime": hang(10 * time.Second)}.kinds())
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), "1"))
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), "2"))
		require.NoError(t, SetHandChime(t.Context(), GetHand(c, "bell"), grains.In(time.Second)))
		c.Advance(15 * time.Minute)

		for _, key := range hands {
			require.Equal(t, []int{3, 3}, []int{tries.of(key + "1"), tries.of(key + "2")}, key)
		}

		require.Equal(t, 2, tries.of("bell"))
		require.Zero(t, pending(t, c, "desk")+pending(t, c, "bell"))
		dead := letters(t, c.Silo(1))
		require.Len(t, dead, 2*len(hands)+1)

		for _, l := range dead {
			require.Contains(t, l.Error, "deadline exceeded")
			require.Contains(t, l.Error, "raise that with //grain:timeout")
			require.Equal(t, map[string]int{"call": 3, "tick": 2}[l.Source], l.Tries)
		}
	})
}

func TestWaitingForTheTurnIsNoTroubleOnAnySilo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		slow := func(ctx context.Context, _ Call) error { return sleep(ctx, 3*time.Minute) }
		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Work), "Work": slow}.kinds())
		for range 2 {
			require.NoError(t, GetHand(c, "desk").Do(t.Context(), ""))
		}

		c.Advance(170 * time.Second)
		r, err := c.Inspect(t.Context(), cluster.Inspection{})
		require.NoError(t, err)
		require.Empty(t, r.Troubles)

		c.Advance(4 * time.Minute)
		require.Zero(t, pending(t, c, "desk"))
	})
}

func TestAMethodThatIgnoresItsTimeoutHasFailed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var tries tally
		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Hurry), "Hurry": func(_ context.Context, c Call) error {
			tries.add(c.Self.Key())
			time.Sleep(4 * time.Minute)
			return errors.New("too late to be heard")
		}}.kinds())
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), ""))

		c.Advance(15 * time.Minute)
		dead := letters(t, c.Silo(0))
		require.Len(t, dead, len(hands))

		for _, l := range dead {
			require.Equal(t, 3, tries.of(l.Key))
			require.Contains(t, l.Error, "has not answered within the timeout of 2m0s")
		}
	})
}

func TestALostReplyIsNoticedAndRepeatsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var began tally
		replies := make(chan struct{})
		c := graintest.Start(t, 3, bodies{"Do": toAll(Hand.Work), "Work": func(_ context.Context, c Call) error {
			began.add(c.Self.Key())
			<-replies
			return nil
		}}.kinds())
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), ""))

		time.Sleep(20 * time.Second)
		for i := range 3 {
			c.Drop(i, (i+1)%3)
			c.Drop((i+1)%3, i)
		}

		close(replies)
		time.Sleep(50 * time.Millisecond)
		c.Heal()
		time.Sleep(time.Second)
		require.Positive(t, pending(t, c, "desk"), "no reply was lost")

		time.Sleep(45 * time.Second)
		require.Zero(t, pending(t, c, "desk"))

		for _, key := range hands {
			require.Equal(t, 1, began.of(key), key)
		}
	})
}

// The grain keeps its turn all the time. Calls that have succeeded take none of its room, and do not come again after a kill.
func TestAGrainMakesMoreCallsThanItMayKeep(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const n = 1100
		var done tally
		made := make(chan error, 1)
		c := graintest.Start(t, 1, bodies{
			"Work": func(context.Context, Call) error {
				done.add("")
				return nil
			},
			"Do": func(ctx context.Context, c Call) (err error) {
				for i := 0; i < n && err == nil; i++ {
					err = GetHand(c.Self, fmt.Sprint(i)).Work(ctx, "")
					time.Sleep(time.Millisecond)
				}

				made <- err
				return sleep(ctx, time.Hour)
			},
		}.kinds())

		go GetHand(c, "desk").Do(t.Context(), "") // it is killed
		require.NoError(t, <-made)
		time.Sleep(6 * time.Second)
		c.Kill(0)
		c.Restart(0)
		time.Sleep(10 * time.Second)
		require.Equal(t, n, done.of(""))
	})
}

func TestCallsThatWaitLeaveRoomAtTheirGrain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const n = 150
		var done tally
		free := make(chan struct{})
		c := graintest.StartWith(t, graintest.Config{Queue: 100, Grains: bodies{
			"Work": func(context.Context, Call) error {
				<-free
				done.add("")
				return nil
			},
			"Do": func(ctx context.Context, c Call) (err error) {
				for i := 0; i < n && err == nil && c.What == "order"; i++ {
					err = GetHand(c.Self, "slow").Work(ctx, "")
				}
				return err
			},
		}.kinds()})
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), "order"))

		time.Sleep(10 * time.Second)
		time.AfterFunc(time.Second, func() { close(free) })
		require.NoError(t, GetHand(c, "slow").Do(t.Context(), ""))
		time.Sleep(time.Second)
		require.Equal(t, n, done.of(""))
	})
}

func TestSlowMethodsLeaveRoomAtTheirSilo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 2, Calls: 4, Grains: bodies{
			"Work": func(ctx context.Context, _ Call) error { return sleep(ctx, time.Minute) },
			"Do": func(ctx context.Context, c Call) (err error) {
				for i := 0; i < 16 && err == nil && c.What == "order"; i++ {
					err = GetHand(c.Self, fmt.Sprint(i)).Work(ctx, "")
				}
				return err
			},
		}.kinds()})
		require.NoError(t, GetHand(c, "desk").Do(t.Context(), "order"))

		time.Sleep(10 * time.Second)
		for _, key := range hands {
			require.NoError(t, GetHand(c, key).Do(t.Context(), ""))
		}

		c.Advance(17 * time.Minute)
		require.Zero(t, pending(t, c, "desk"))
	})
}

// The tick falls due during the turn that takes it back.
func TestNoTickFollowsItsEnd(t *testing.T) {
	clear := func(ctx context.Context, c Call) error { return ClearHandRing(ctx, c.Self) }
	for name, test := range map[string]struct {
		end   Script
		inTxn bool
	}{
		"cleared":            {end: clear},
		"cleared in a block": {end: clear, inTxn: true},
		"replaced":           {end: func(ctx context.Context, c Call) error { return SetHandRing(ctx, c.Self, grains.In(time.Hour)) }},
		"cleared, and leaves": {end: func(ctx context.Context, c Call) error {
			defer grains.Deactivate(c.Self)
			return clear(ctx, c)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var ticks tally
				c := graintest.Start(t, 3, bodies{
					"Ring": func(context.Context, Call) error {
						ticks.add("")
						return nil
					},
					"Do": func(ctx context.Context, c Call) error {
						time.Sleep(2 * time.Second)
						return test.end(ctx, c)
					},
				}.kinds())

				for i, key := range hands[:4] {
					hand := GetHand(c, key)
					require.NoError(t, SetHandRing(t.Context(), hand, []grains.Schedule{grains.In(time.Second), grains.Each(time.Second)}[i%2]))
					if test.inTxn {
						require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error { return hand.Do(ctx, "") }))
					} else {
						require.NoError(t, hand.Do(t.Context(), ""))
					}
				}

				time.Sleep(3 * time.Second)
				require.Zero(t, ticks.of(""))
			})
		})
	}
}

// The call waits for the turn that withdraws it from the grain that keeps it.
func TestNoDurableCallFollowsItsEnd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var calls tally
		c := graintest.Start(t, 3, bodies{
			"Work": func(context.Context, Call) error {
				calls.add("")
				return nil
			},
			"Do": func(ctx context.Context, c Call) error {
				desk := GetHand(c.Self, "desk")
				if c.What != "" {
					return GetHand(c.Self, c.What).Work(ctx, "")
				}
				if err := desk.Do(ctx, c.Self.Key()); err != nil {
					return err
				}

				time.Sleep(time.Second)
				waiting, err := grains.Reminders(ctx, desk)
				if err != nil {
					return err
				}

				return grains.ClearReminder(ctx, desk, waiting[0])
			},
		}.kinds())

		for _, key := range hands {
			require.NoError(t, GetHand(c, key).Do(t.Context(), ""))
		}

		time.Sleep(3 * time.Second)
		require.Zero(t, calls.of(""))
	})
}

// What is acknowledged can be loaded and delivered by every silo.
func TestLimitsOfDurableCalls(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const limit = 64 << 10
		var done tally
		free := make(chan struct{})
		huge := strings.Repeat("x", 2*limit)
		c := graintest.StartWith(t, graintest.Config{Silos: 3, MaxMessage: limit, Grains: bodies{
			"Work": func(context.Context, Call) error {
				<-free
				done.add("")
				return nil
			},
			"Do": func(ctx context.Context, c Call) error {
				if c.What == "huge" {
					c.What = huge
				}
				return GetHand(c.Self, "a").Work(ctx, c.What)
			},
		}.kinds()})

		for i := range 3 {
			s := c.Silo(i)
			require.ErrorIs(t, GetHand(s, "a").Work(t.Context(), huge), grains.ErrTooLarge)
			require.ErrorIs(t, GetHand(s, hands[i+1]).Do(t.Context(), "huge"), grains.ErrTooLarge)
			require.ErrorIs(t, txn.Atomic(t.Context(), s, func(ctx context.Context) error { return GetHand(s, "a").Work(ctx, huge) }), grains.ErrTooLarge)
		}

		ctx := grains.NewValue[string]("note").With(t.Context(), huge[:4<<10])
		taken := 0
		for ; GetHand(c, "desk").Do(ctx, "") == nil; taken++ {
			require.Less(t, taken, 20, "the values of calls take no room")
		}

		require.Greater(t, taken, 10)
		require.NoError(t, SetHandRing(t.Context(), GetHand(c, "desk"), grains.In(time.Second)))
		close(free)
		time.Sleep(5 * time.Second)
		require.Equal(t, taken, done.of(""))
	})
}

package background

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// dueDates are in seconds since 1970.
var dueDates = variable.By[string](variable.Register[uint64]("due"))

// triggering returns the kinds of an application that calls a method of a hand when its due date changes.
func triggering(method func(Hand, context.Context, string) error, b bodies) []grains.Kind {
	rule := dataflow.TriggerEach("arm", dueDates, func(ctx context.Context, c grains.Caller, key string) error {
		return method(GetHand(c, key), ctx, "")
	})
	return append(b.kinds(), variable.RegisterKindBy(dueDates, wire.UintCodec[uint64]()), rule.Kind())
}

func dueOf(ctx context.Context, c Call) (uint64, error) {
	due, _, err := dueDates.At(c.Self, c.Self.Key()).Value(ctx)
	return due, err
}

// sightings are the due dates that hands have read when they were called.
type sightings struct {
	mu  sync.Mutex
	all []string
}

func (s *sightings) look(ctx context.Context, c Call) error {
	due, err := dueOf(ctx, c)
	if err == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all = append(s.all, fmt.Sprint(c.Self.Key(), "=", due))
	}

	return err
}

// are waits, and checks that exactly these hands were called since the last check, once each, and have read that date.
func (s *sightings) are(t *testing.T, due uint64, keys ...string) {
	t.Helper()

	time.Sleep(20 * time.Second)
	var want []string
	for _, key := range keys {
		want = append(want, fmt.Sprint(key, "=", due))
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	require.ElementsMatch(t, want, s.all)
	s.all = nil
}

func setDue(t *testing.T, at variable.Place, due uint64, keys ...string) {
	t.Helper()
	for _, key := range keys {
		require.NoError(t, dueDates.At(at, key).Set(t.Context(), due))
	}
}

func TestTriggerArmsAReminderForADateSetOffline(t *testing.T) {
	bubble(t, func(t *testing.T) {
		rung := make(chan time.Time, 10) // more than may come
		c := graintest.Start(t, 3, triggering(Hand.Work, bodies{
			"Work": func(ctx context.Context, c Call) error {
				due, err := dueOf(ctx, c)
				if err != nil {
					return err
				}
				return SetHandRing(ctx, c.Self, grains.At(time.Unix(int64(due), 0)))
			},
			"Ring": func(_ context.Context, c Call) error {
				rung <- c.Tick.Due
				return nil
			},
		}))

		phone := c.Device("alice")
		due := time.Now().Truncate(time.Second)
		for range 2 { // the second date replaces the first
			due = due.Add(time.Hour)
			phone.Disconnect()
			setDue(t, phone, uint64(due.Unix()), "card")
			phone.Restart()
			phone.Connect()
			require.NoError(t, phone.Flush(t.Context()))

			time.Sleep(time.Second)
		}

		phone.Disconnect()
		c.Advance(3 * time.Hour)
		require.Len(t, rung, 1)
		require.WithinDuration(t, due, <-rung, 0)
	})
}

// With a lag, the replica that a grain reads has a change only if the trigger has brought it there.
func TestTriggerShowsEachChangeThroughKillsAndMoves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var seen sightings
		var broken atomic.Bool
		c := graintest.StartWith(t, graintest.Config{Silos: 4, Lag: time.Second, Seed: 1, Grains: triggering(Hand.Do, bodies{
			"Do": func(ctx context.Context, c Call) error {
				if broken.Load() {
					return errBroken
				}
				return seen.look(ctx, c)
			},
		})})
		var cards []string
		for i := range 24 {
			cards = append(cards, fmt.Sprint("card", i))
		}
		setDue(t, c.Silo(0), 1, cards...)
		seen.are(t, 1, cards...)

		broken.Store(true)
		setDue(t, c.Silo(1), 2, cards...)
		seen.are(t, 2)
		c.Kill(1)
		broken.Store(false)
		seen.are(t, 2, cards...)

		setDue(t, c.Silo(2), 3, cards...)
		seen.are(t, 3, cards...)
		c.Restart(1) // it gets keys back of which it has old copies
		c.Settle()
		require.NoError(t, c.Stop(t.Context(), 3))
		seen.are(t, 3)
	})
}

// Of three silos, one that is down stays a replica. A grain may read there after its return, before it has caught up.
func TestTriggerRunsAgainWhenAReplicaReturns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var seen sightings
		c := graintest.Start(t, 3, triggering(Hand.Do, bodies{"Do": seen.look}))
		setDue(t, c.Silo(0), 1, "before")
		seen.are(t, 1, "before")
		c.Kill(1)
		seen.are(t, 1)
		setDue(t, c.Silo(0), 2, hands...)
		seen.are(t, 2, hands...)
		c.Restart(1)
		time.Sleep(20 * time.Second)

		seen.mu.Lock()
		seen.all = slices.Compact(slices.Sorted(slices.Values(seen.all))) // a run is repeated if its key moves meanwhile
		seen.mu.Unlock()

		seen.are(t, 2, hands...)
	})
}

func TestTriggerThatFailsHoldsUpOnlyItsKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var seen sightings
		var fixed atomic.Bool
		c := graintest.Start(t, 3, triggering(Hand.Do, bodies{"Do": func(ctx context.Context, c Call) error {
			switch key := c.Self.Key(); {
			case fixed.Load() || slices.Contains(hands, key):
				return seen.look(ctx, c)
			case key != "fails":
				<-ctx.Done()
			}

			return errBroken
		}}))

		warnings := func() []cluster.Trouble {
			report, err := c.Inspect(t.Context(), cluster.Inspection{})
			require.NoError(t, err)
			return report.Troubles
		}

		stuck := []string{"fails"}
		for i := range 90 { // more than the silos have workers
			stuck = append(stuck, fmt.Sprint("hangs", i))
		}

		setDue(t, c, 1, slices.Concat(stuck, hands)...)
		seen.are(t, 1, hands...)
		shown := warnings()
		require.Len(t, shown, 1)
		require.Equal(t, []string{"process", "arm"}, []string{shown[0].Area, shown[0].Name})

		fixed.Store(true)
		time.Sleep(time.Minute) // until the contexts of the actions have ended
		seen.are(t, 1, stuck...)
		require.Empty(t, warnings())
	})
}

package streams

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
)

// fan subscribes when it is activated, at the position that its club has stored.
type fan struct {
	wire.Grain
	club *club
}

func (f *fan) OnActivate(context.Context) error {
	f.club.active.Store(f)
	_, err := stream.Subscribe(f, inbox.Tips.At(f, "ann"), stream.Position(f.club.last.Load()), f.onTip)
	return err
}

func (f *fan) onTip(_ context.Context, text string, at stream.Position) error {
	c := f.club
	if text == "bad" && !c.fixed.Load() {
		c.failures.Add(1)
		if c.leaves {
			grains.Deactivate(f)
		}
		return errBad
	}

	if !c.forgets {
		c.last.Store(uint64(at))
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	c.taken = append(c.taken, text)
	return nil
}

var callFan = wire.Method[struct{}, struct{}]{
	Number: 1, Name: "Call", Args: wire.EmptyCodec, Result: wire.EmptyCodec,
	Do: func(context.Context, any, struct{}) (struct{}, error) { return struct{}{}, nil },
}

// club is a cluster with one fan.
type club struct {
	desk
	leaves  bool // a failure ends the activation
	forgets bool // the position is not stored

	active   atomic.Pointer[fan]
	last     atomic.Uint64
	failures atomic.Int64
	fixed    atomic.Bool

	mu    sync.Mutex
	taken []string
}

func (c *club) run(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		kind := wire.NewKind("streams.Fan", wire.KindOptions{}, func(*wire.Grain) *fan { return &fan{club: c} }, &callFan)
		c.t, c.Cluster = t, graintest.StartWith(t, graintest.Config{Silos: 2, IdleAfter: time.Hour, Grains: append(inbox.Shared(), kind)})
		test(t)
	})
}

// call calls the fan n times, with a pause after each.
func (c *club) call(n int, pause time.Duration) {
	for range n {
		_, err := wire.Call(c.t.Context(), wire.NewRef(c.Cluster, "streams.Fan", "ann"), &callFan, struct{}{})
		require.NoError(c.t, err)
		c.Advance(pause)
	}
}

// renew ends the activation, and begins the next.
func (c *club) renew() {
	grains.Deactivate(c.active.Load())
	time.Sleep(time.Second)
	c.call(1, time.Second)
}

func (c *club) had() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.taken)
}

func TestAFailureThatEndsTheActivationHoldsUpNoLaterEvent(t *testing.T) {
	c := &club{leaves: true}
	c.run(t, func(t *testing.T) {
		c.publish(inbox.Tips, "ann", "first", "bad", "bad", "good")
		c.call(2*16+1, 61*time.Second)
		require.Equal(t, []string{"first", "good"}, c.had())
		require.EqualValues(t, 2*16, c.failures.Load())
		require.Len(t, c.letters(), 2)

		c.fixed.Store(true)
		c.last.Store(1)
		c.renew()
		require.Equal(t, []string{"bad", "bad", "good"}, c.had()[2:], "it has gone back on purpose")
	})
}

// The grain cannot be told from one that goes back on purpose, so it gets the event once more.
func TestAGrainThatStoresNoPositionGetsPastAnEventThatEndsIt(t *testing.T) {
	c := &club{leaves: true, forgets: true}
	c.run(t, func(t *testing.T) {
		c.publish(inbox.Tips, "ann", "first", "bad", "good")
		c.call(16+2, 61*time.Second)
		require.Contains(t, c.had(), "good")
		require.EqualValues(t, 16+1, c.failures.Load())
		require.Len(t, c.letters(), 1)
	})
}

func TestADeadLetterComesAgainOnlyToAGrainThatGoesBack(t *testing.T) {
	c := &club{}
	c.run(t, func(t *testing.T) {
		c.publish(inbox.Tips, "ann", "first", "bad")
		c.call(1, 8*time.Minute)
		require.Len(t, c.letters(), 1)

		c.fixed.Store(true)
		c.renew()
		require.Equal(t, []string{"first"}, c.had())

		c.last.Store(0)
		c.renew()
		require.Equal(t, []string{"first", "first", "bad"}, c.had())
	})
}

func TestThePauseAfterATryOutlastsTheActivation(t *testing.T) {
	c := &club{leaves: true}
	c.run(t, func(t *testing.T) {
		c.publish(inbox.Tips, "ann", "bad")
		c.call(200, 51*time.Millisecond) // no call comes in the instant of a try, before that try is stored
		require.Empty(t, c.letters())
		require.EqualValues(t, 7, c.failures.Load())

		c.fixed.Store(true)
		c.call(1, 5*time.Second)
		require.Equal(t, []string{"bad"}, c.had())
	})
}

func TestOnlyALongFailureIsWrittenToTheLedger(t *testing.T) {
	c := &club{}
	c.run(t, func(t *testing.T) {
		h := fnv.New128a()
		for _, text := range []string{"streams.Fan", "ann", "tips", "ann", "onTip"} {
			_, _ = fmt.Fprintf(h, "%d:%s", len(text), text)
		}

		id := wire.NewID("martinelli.streams", fmt.Sprintf("tries/%x", h.Sum(nil)))
		c.call(1, time.Second)
		notes := wire.EventServiceOf(c.active.Load()).Notes()
		written := func(outage time.Duration) bool {
			_, replace, err := notes.Open(t.Context(), id)
			require.NoError(t, err)
			c.fixed.Store(false)
			c.publish(inbox.Tips, "ann", "bad")
			c.Advance(outage)
			c.fixed.Store(true)
			c.Advance(time.Minute)
			c.renew()
			left, _, err := notes.Open(t.Context(), id)
			require.NoError(t, err)
			require.Empty(t, left)

			return replace(t.Context(), nil) != nil // it fails if the record was written meanwhile
		}
		require.False(t, written(10*time.Second), "seven tries")
		require.True(t, written(15*time.Second), "eight tries")
		require.Len(t, c.had(), 2)
	})
}

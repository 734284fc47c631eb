package reminder_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// calls has who was called, by method.
type calls struct {
	mu  sync.Mutex
	all map[string]map[wire.ID]bool
}

func (c *calls) note(method string, grain wire.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.all[method] == nil {
		c.all[method] = map[wire.ID]bool{}
	}

	c.all[method][grain] = true
}

// counts returns how many grains each method was called for.
func (c *calls) counts() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()

	counts := map[string]int{}
	for method, grains := range c.all {
		counts[method] = len(grains)
	}

	return counts
}

type clock struct {
	grains.Implements[any]
	calls *calls
	ready bool // durable calls and events succeed
}

func (c *clock) called(method string) error {
	if !c.ready {
		return errors.New("not yet")
	}
	c.calls.note(method, c.GrainID())
	return nil
}

var ticks = wire.Codec[wire.Tick]{
	Append: func(b []byte, _ wire.Tick) []byte { return b },
	Decode: func([]byte) (wire.Tick, error) { return wire.Tick{}, nil },
}

func method[A any](number uint32, name string, traits wire.Traits, args wire.Codec[A]) *wire.Method[A, struct{}] {
	return &wire.Method[A, struct{}]{
		Number: number, Name: name, Traits: traits, Args: args, Result: wire.EmptyCodec,
		Do: func(_ context.Context, impl any, _ A) (struct{}, error) {
			return struct{}{}, impl.(*clock).called(name)
		},
	}
}

var (
	ring  = method(1, "Ring", wire.Traits{Reminder: true}, ticks)
	chime = method(2, "Chime", wire.Traits{Reminder: true}, ticks)
	wind  = method(3, "Wind", wire.Traits{Durable: true}, wire.EmptyCodec)
	buzz  = method(1, "Buzz", wire.Traits{Reminder: true}, ticks)
	hours = stream.By[string](stream.Of[string]("hours"))
)

func onHour(name string) stream.Handler {
	return stream.HandleBy(hours, name, func(c *clock, _ context.Context, _ string, _ stream.Position) error { return c.called(name) })
}

// build has two kinds. Unless it is whole, it lacks one of them, and of the other a reminder, a durable method and a subscription.
func build(c *calls, whole, ready bool) []grains.Kind {
	activate := func(*wire.Grain) *clock { return &clock{calls: c, ready: ready} }
	events := stream.KindBy(hours, stream.TextCodec[string]())
	if !whole {
		return []grains.Kind{events, stream.Subscribed(wire.NewKind("Clock", wire.KindOptions{}, activate, ring), onHour("kept"))}
	}

	return []grains.Kind{
		events, wire.NewKind("Alarm", wire.KindOptions{}, activate, buzz),
		stream.Subscribed(wire.NewKind("Clock", wire.KindOptions{}, activate, ring, chime, wind), onHour("kept"), onHour("dropped")),
	}
}

// logged is a test that is shown the log of its cluster at the end.
type logged struct {
	testing.TB
	text strings.Builder
}

func (l *logged) Failed() bool          { return true }
func (l *logged) Output() io.Writer     { return &l.text }
func (l *logged) count(text string) int { return strings.Count(l.text.String(), text) }

func TestWorkForWhatIsDroppedIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 40
		called := &calls{all: map[string]map[wire.ID]bool{}}
		log := &logged{TB: t}
		ctx := t.Context()

		t.Cleanup(func() {
			require.LessOrEqual(t, log.count("this build lacks a method"), 3*2, "once for each silo and method")
			require.Positive(t, log.count("this build lacks a method"))
			require.LessOrEqual(t, log.count("waits for a silo"), 3)
			require.LessOrEqual(t, log.count("no grain accepts"), 3)
		})

		c := graintest.StartWith(log, graintest.Config{Silos: 3, Grains: build(called, true, false), Streams: stream.NewMemory()})
		for i := range n {
			clock := wire.NewRef(c, "Clock", fmt.Sprint(i))
			alarm := wire.NewRef(c, "Alarm", fmt.Sprint(i))
			require.NoError(t, wire.SetReminder(ctx, clock, ring, grains.Each(40*time.Second)))
			require.NoError(t, wire.SetReminder(ctx, clock, chime, grains.In(40*time.Second)))
			require.NoError(t, wire.SetReminder(ctx, alarm, buzz, grains.In(40*time.Second)))
			require.NoError(t, wire.Post(ctx, clock, wind, struct{}{}))
		}

		c.Upgrade(0, build(called, false, true))
		for i := range n {
			require.NoError(t, hours.At(c, fmt.Sprint(i)).Publish(ctx, "noon"))
		}

		time.Sleep(20 * time.Second)
		c.Upgrade(1, build(called, false, true))
		c.Upgrade(2, build(called, false, true))
		time.Sleep(time.Minute)
		require.Equal(t, map[string]int{"Ring": n, "kept": n}, called.counts())

		for i := range 3 {
			c.Upgrade(i, build(called, true, true))
		}

		time.Sleep(30 * time.Second)
		require.Equal(t, map[string]int{"Ring": n, "kept": n, "Chime": n, "Buzz": n, "Wind": n, "dropped": n}, called.counts())
	})
}

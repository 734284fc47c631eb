package streams

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
)

// In these tests events gather behind one that takes a second, and then travel as a series. Eight keys are on all silos, so some
// are called from their own and some from another.

// gather publishes the other texts while the first is being tried. In a series of its own, that one would shorten the next.
func (d *desk) gather(to stream.Family[string, string], key string, texts ...string) {
	d.t.Helper()
	d.publish(to, key, texts[0])
	require.Eventually(d.t, func() bool { return d.tried(key) > 0 }, time.Minute, time.Millisecond)
	d.publish(to, key, texts[1:]...)
}

func TestAFailureInASeriesCountsForItsEventAlone(t *testing.T) {
	do := func(ctx context.Context, key, text string) error {
		if text == "panic" {
			panic(text)
		}
		return failsIfBad(ctx, key, text)
	}

	atDesk(t, graintest.Config{Silos: 3}, do, func(t *testing.T, d *desk) {
		causes := map[string]string{"bad": errBad.Error(), "panic": "panic", "3m": "//grain:timeout"}
		for _, n := range numbers(8) {
			for bad := range causes {
				d.gather(inbox.Jobs, d.Key(n+bad), "1s", "a", "b", bad, "c", "d")
			}
		}

		d.Advance(8 * time.Minute)
		letters := map[string]string{}
		for _, l := range d.letters() {
			letters[l.Key] = l.Error
			e, err := first(t, inbox.Jobs.At(d.Silo(0), l.Key), stream.Position(l.Position-1))
			require.NoError(t, err)
			require.True(t, strings.HasSuffix(l.Key, e.Value), "the letter of %s has the event %s", l.Key, e.Value)
		}

		for _, n := range numbers(8) {
			for bad, cause := range causes {
				require.Equal(t, []string{"1s", "a", "b", "c", "d"}, d.got(d.Key(n+bad)))
				require.Equal(t, 5+3, d.tried(d.Key(n+bad)))
				require.Contains(t, letters[d.Key(n+bad)], cause)
			}
		}
	})
}

func TestASeriesThatIsCutShortKeepsItsOrder(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 3}, wait, func(t *testing.T, d *desk) {
		texts := slices.Concat([]string{"1s"}, numbers(150), []string{"3s", "4ms", "5ms", "6ms", strings.Repeat("x", 70_000)}, numbers(150))
		for _, n := range numbers(8) {
			d.gather(inbox.Notes, d.Key("key"+n), texts...)
		}

		other := d.neighbour(d.Key("key0")) // its events push that lane out of the window in the middle of a series
		time.Sleep(2 * time.Second)
		d.publish(inbox.Notes, other, numbers(1100)...)
		time.Sleep(5 * time.Second)

		for _, n := range numbers(8) {
			require.Equal(t, texts, d.got(d.Key("key"+n)))
		}
	})
}

func TestADeletionEndsASeries(t *testing.T) {
	var at atomic.Pointer[desk]
	do := func(ctx context.Context, key, text string) error {
		if text == "delete" {
			return inbox.Notes.At(at.Load().Silo(0), key).Delete(context.Background())
		}
		return wait(ctx, key, text)
	}

	atDesk(t, graintest.Config{Silos: 3}, do, func(t *testing.T, d *desk) {
		at.Store(d)
		for _, n := range numbers(8) {
			d.gather(inbox.Notes, d.Key(n), "1s", "a", "delete", "b", "c")
		}

		time.Sleep(10 * time.Second)
		for _, n := range numbers(8) {
			require.Equal(t, []string{"1s", "a", "delete"}, d.got(d.Key(n)))
		}
	})
}

// The method ignores its timeout once, for longer than silos wait.
func TestASeriesWithoutAnAnswerLosesNothing(t *testing.T) {
	var hung sync.Map
	do := func(ctx context.Context, key, text string) error {
		if text != "hang" {
			return wait(ctx, key, text)
		}
		if _, before := hung.LoadOrStore(key, true); before {
			return nil
		}

		time.Sleep(190 * time.Second)
		return errBad
	}

	atDesk(t, graintest.Config{Silos: 3}, do, func(t *testing.T, d *desk) {
		for _, n := range numbers(8) {
			d.gather(inbox.Jobs, d.Key(n), "1s", "a", "b", "hang", "c")
		}

		d.Advance(5 * time.Minute)
		for _, n := range numbers(8) {
			require.Contains(t, []string{"1s a b hang c", "1s a b a b hang c"}, strings.Join(d.got(d.Key(n)), " "))
		}

		require.Empty(t, d.letters())
	})
}

// An interceptor sees each event, and one that it has kept from the method does not count as delivered.
func TestASeriesEndsAtAnEventThatWasNotTaken(t *testing.T) {
	var seen sync.Map
	third := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		if n, _ := seen.LoadOrStore(c.Grain, new(atomic.Int32)); n.(*atomic.Int32).Add(1) == 3 {
			return nil
		}
		return next(ctx)
	}

	atDesk(t, graintest.Config{Silos: 3, Incoming: []grains.Interceptor{third}}, wait, func(t *testing.T, d *desk) {
		texts := []string{"1s", "a", "b", "c", "d"}
		for _, n := range numbers(8) {
			d.gather(inbox.Notes, d.Key(n), texts...)
		}

		time.Sleep(5 * time.Second)
		for _, n := range numbers(8) {
			require.Equal(t, texts, d.got(d.Key(n)))
		}

		for _, n := range seen.Range {
			require.EqualValues(t, len(texts)+1, n.(*atomic.Int32).Load())
		}
	})
}

// The method has taken the event, so only the error says that the call has failed.
func TestASeriesEndsAtAnErrorAfterTheMethod(t *testing.T) {
	var seen sync.Map
	third := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		err := next(ctx)
		if n, _ := seen.LoadOrStore(c.Grain, new(atomic.Int32)); n.(*atomic.Int32).Add(1) == 3 {
			return errBad
		}
		return err
	}

	atDesk(t, graintest.Config{Silos: 3, Incoming: []grains.Interceptor{third}}, wait, func(t *testing.T, d *desk) {
		for _, n := range numbers(8) {
			d.gather(inbox.Notes, d.Key(n), "1s", "a", "b", "c")
		}

		time.Sleep(5 * time.Second)
		for _, n := range numbers(8) {
			require.Equal(t, []string{"1s", "a", "b", "b", "c"}, d.got(d.Key(n)))
		}
	})
}

// Together the events take longer than one try may.
func TestSlowEventsDoNotShareTheTimeOfOneTry(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 1}, wait, func(t *testing.T, d *desk) {
		texts := []string{"1s", "100s", "101s"}
		d.gather(inbox.Jobs, d.Key("a"), texts...)
		d.Advance(6 * time.Minute)
		require.Equal(t, texts, d.got(d.Key("a")))
		require.Equal(t, len(texts), d.tried(d.Key("a")))
	})
}

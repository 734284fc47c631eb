package streams

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
	"github.com/martinelli-go/martinelli/txn"
)

func TestWhatFollowsNowArrives(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 2}, nil, func(t *testing.T, d *desk) {
		for _, n := range numbers(30) {
			d.publish(inbox.Tips, d.Key(n), "before")
			require.NoError(t, inbox.GetInbox(d, d.Key(n)).Follow(t.Context(), uint64(stream.Now), "after"))
		}

		time.Sleep(time.Second)
		for _, n := range numbers(30) {
			require.Equal(t, []string{"after"}, d.got(d.Key(n)))
		}

		for _, c := range []grains.Caller{d, d.Silo(1)} {
			topic := inbox.Tips.At(c, d.Key("0"))
			last, err := topic.Last(t.Context())
			require.NoError(t, err)
			ended, err := first(t, topic, stream.Now)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Equal(t, last, ended.At, "a loop from Now that fails says where to go on")
			require.NoError(t, topic.Publish(t.Context(), "next"))

			e, err := first(t, topic, last)
			require.NoError(t, err)
			require.Equal(t, "next", e.Value)
		}
	})
}

// cutOff is a provider whose next event is stored, but not acknowledged. It then answers nobody for a time.
type cutOff struct {
	wire.EventLog
	armed atomic.Bool
	until atomic.Int64
}

const outage = 5 * time.Minute

func (c *cutOff) Open(wire.EventSite) (wire.EventLog, error) { return c, nil }

func (c *cutOff) Append(ctx context.Context, stream string, e wire.Event) (uint64, error) {
	if c.armed.Swap(false) {
		c.until.Store(time.Now().Add(outage).UnixNano())
		if _, err := c.EventLog.Append(ctx, stream, e); err != nil {
			return 0, err
		}
	}

	if time.Now().UnixNano() < c.until.Load() {
		<-ctx.Done()
		return 0, fmt.Errorf("the cable is cut: %w: %w", ctx.Err(), wire.ErrUnknown)
	}

	return c.EventLog.Append(ctx, stream, e)
}

// The outage is longer than a stream remembers names.
func TestAnEventIsStoredOnceAfterAnOutage(t *testing.T) {
	log, err := stream.NewMemory().Open(wire.EventSite{})
	require.NoError(t, err)
	events := &cutOff{EventLog: log}
	atDesk(t, graintest.Config{Silos: 1, Streams: events}, nil, func(t *testing.T, d *desk) {
		topic := inbox.Notes.At(d, d.Key("ghent"))
		events.armed.Store(true)
		require.NoError(t, txn.Atomic(t.Context(), d, func(ctx context.Context) error {
			return errors.Join(topic.Publish(ctx, "17"), topic.Publish(ctx, "18"))
		}))
		time.Sleep(time.Second)
		err := inbox.News.On(d).Publish(t.Context(), "lost")
		require.ErrorContains(t, err, "the cable is cut", "a client learns the cause")
		require.ErrorIs(t, err, grains.ErrUnknown)

		d.Advance(time.Minute)
		require.Contains(t, d.warnings(), "events cannot be published")
		d.Advance(2 * outage)
		require.Equal(t, []string{"17", "18"}, d.got(d.Key("ghent")))

		events.armed.Store(true)
		patient, cancel := context.WithTimeout(t.Context(), 2*outage)
		defer cancel()

		require.NoError(t, topic.Publish(patient, "19"))
		time.Sleep(time.Second)
		require.Equal(t, []string{"17", "18", "19"}, d.got(d.Key("ghent")))
	})
}

// ailing is a provider that can refuse events, and readers too.
type ailing struct {
	wire.EventLog
	full, away, silent atomic.Bool
}

var errAiling = fmt.Errorf("not now: %w", wire.ErrNotExecuted)

func (a *ailing) Open(wire.EventSite) (wire.EventLog, error) { return a, nil }

func (a *ailing) Check(string, wire.Event) error { return nil }

func (a *ailing) Append(ctx context.Context, stream string, e wire.Event) (uint64, error) {
	if a.silent.Load() {
		<-ctx.Done()
		return 0, fmt.Errorf("%w: %w", ctx.Err(), errAiling)
	}

	if a.full.Load() || a.away.Load() {
		return 0, errAiling
	}

	return a.EventLog.Append(ctx, stream, e)
}

func (a *ailing) Read(ctx context.Context, q wire.EventQuery) iter.Seq2[wire.Event, error] {
	if a.away.Load() {
		return func(yield func(wire.Event, error) bool) { yield(wire.Event{}, errAiling) }
	}
	return a.EventLog.Read(ctx, q)
}

func TestTheTroubleOfPublishingEndsWithTheOutage(t *testing.T) {
	log, err := stream.NewMemory().Open(wire.EventSite{})
	require.NoError(t, err)
	events := &ailing{EventLog: log}
	atDesk(t, graintest.Config{Silos: 1, Streams: events}, nil, func(t *testing.T, d *desk) {
		const warning = "events cannot be published"
		failDuring := func(fault *atomic.Bool) {
			fault.Store(true)
			for range 2 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				require.Error(t, inbox.News.On(d.Silo(0)).Publish(ctx, "lost"))
				cancel()
			}

			time.Sleep(20 * time.Second)
			require.Contains(t, d.warnings(), warning)
			fault.Store(false)
			time.Sleep(5 * time.Second)
		}

		failDuring(&events.away)
		require.NotContains(t, d.warnings(), warning)
		failDuring(&events.full)
		require.Contains(t, d.warnings(), warning, "a stream that can be read may still refuse events")
	})
}

func TestTheTroubleOfPublishingEndsWhenAnotherSiloPublishes(t *testing.T) {
	log, err := stream.NewMemory().Open(wire.EventSite{})
	require.NoError(t, err)
	events := &ailing{EventLog: log}
	atDesk(t, graintest.Config{Silos: 2, Streams: events}, nil, func(t *testing.T, d *desk) {
		const warning = "events cannot be published"
		failDuring := func(fault *atomic.Bool) {
			fault.Store(true)
			for range 2 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				require.Error(t, inbox.News.On(d.Silo(0)).Publish(ctx, "lost"))
				cancel()
			}

			fault.Store(false)
			time.Sleep(5 * time.Second)
			require.NoError(t, inbox.News.On(d.Silo(1)).Publish(t.Context(), "stored"))
			time.Sleep(20 * time.Second)
			require.Contains(t, d.warnings(), warning, "the next publish of this silo may time out too")

			time.Sleep(20 * time.Second)
		}

		failDuring(&events.silent)
		require.NotContains(t, d.warnings(), warning)
		failDuring(&events.full)
		require.Contains(t, d.warnings(), warning, "a stream may refuse one silo alone")
	})
}

func TestReadersAreToldOfEventsThatHaveExpired(t *testing.T) {
	events := stream.NewMemoryWith(stream.Retention{MaxAge: 10 * time.Second})
	atDesk(t, graintest.Config{Silos: 2, Streams: events}, wait, func(t *testing.T, d *desk) {
		ctx := t.Context()
		key := d.Key("ghent")
		told := make(chan string, 1)
		d.Expired = func(key string) error {
			told <- key
			return nil
		}

		publish := func(text string) {
			require.NoError(t, errors.Join(inbox.News.On(d).Publish(ctx, text),
				inbox.Tips.At(d, key).Publish(ctx, text), inbox.Notes.At(d, key).Publish(ctx, text)))
		}

		publish("read")
		publish("missed")
		time.Sleep(15 * time.Second)
		publish("kept")

		for _, c := range []grains.Caller{d, d.Silo(0)} {
			e, err := first(t, inbox.News.On(c), 1)
			require.NoError(t, err, "a loop that begins again at its last position must get on")
			require.Equal(t, "kept", e.Value)
			_, err = first(t, inbox.Tips.At(c, key).OnExpired(func(context.Context, stream.Position) error { return errBad }), 1)
			require.ErrorIs(t, err, errBad)
		}

		require.NoError(t, inbox.GetInbox(d, key).Follow(ctx, 1, ""))
		require.Equal(t, key, <-told)

		// A method that keeps up loses nothing, although its part is quiet while other parts' events expire.
		for i := range 2 {
			require.NoError(t, d.Stop(ctx, i))
			d.Restart(i)
		}

		time.Sleep(10 * time.Second)
		require.NotContains(t, d.warnings(), "expired")

		d.publish(inbox.Notes, key, "15s")
		d.publish(inbox.Notes, key, numbers(1100)...)
		time.Sleep(25 * time.Second)
		require.Contains(t, d.warnings(), "events have expired before they were delivered")

		d.publish(inbox.Notes, key, "later")
		time.Sleep(time.Second)
		require.Contains(t, d.got(key), "later")
	})
}

func TestALoopThatIsOvertakenIsTold(t *testing.T) {
	events := stream.NewMemoryWith(stream.Retention{MaxBytes: 2 << 20})
	atDesk(t, graintest.Config{Silos: 1, Streams: events}, nil, func(t *testing.T, d *desk) {
		for _, c := range []grains.Caller{d, d.Silo(0)} {
			topic := inbox.Tips.At(c, "ghent")
			large := strings.Repeat("x", 100<<10)
			last, err := topic.Last(t.Context())
			require.NoError(t, err)
			require.NoError(t, topic.Publish(t.Context(), large))

			read := 0
			for _, err = range topic.Events(t.Context(), last) {
				read++
				if read == 1 {
					for range 50 {
						require.NoError(t, topic.Publish(t.Context(), large))
					}
				}

				require.Less(t, read, 12, "more than a mebibyte was read ahead")
			}

			require.ErrorIs(t, err, stream.ErrExpired)
		}
	})
}

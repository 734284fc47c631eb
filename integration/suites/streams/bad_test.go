package streams

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
	"github.com/martinelli-go/martinelli/txn"
)

var errBad = errors.New("that is no note")

// desk is a cluster with an office that notes each try, and each event that was taken.
type desk struct {
	*graintest.Cluster
	inbox.Office
	t *testing.T

	mu    sync.Mutex
	tries map[string]int
	taken map[string][]string
}

// atDesk runs a test under simulated time. Do, if set, is what the subscribed methods do.
func atDesk(t *testing.T, c graintest.Config, do func(ctx context.Context, key, text string) error, test func(*testing.T, *desk)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := &desk{t: t, tries: map[string]int{}, taken: map[string][]string{}}
		d.Name = strings.ReplaceAll(t.Name(), "/", " ")

		d.Receive = func(ctx context.Context, key, text string) error {
			d.mu.Lock()
			d.tries[key]++
			d.mu.Unlock()

			if do != nil {
				if err := do(ctx, key, text); err != nil {
					return err
				}
			}

			d.mu.Lock()
			defer d.mu.Unlock()

			d.taken[key] = append(d.taken[key], text)
			return nil
		}
		t.Cleanup(d.Open())
		c.Grains = inbox.Grains()
		d.Cluster = graintest.StartWith(t, c)
		test(t, d)
	})
}

func (d *desk) got(key string) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.taken[key])
}

func (d *desk) tried(key string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tries[key]
}

// neighbour returns another key in the same part.
func (d *desk) neighbour(of string) string {
	for i := 0; ; i++ {
		if key := d.Key(strconv.Itoa(i)); stream.Part(key) == stream.Part(of) {
			return key
		}
	}
}

func (d *desk) publish(to stream.Family[string, string], key string, texts ...string) {
	d.t.Helper()
	for _, text := range texts {
		require.NoError(d.t, to.At(d.Silo(0), key).Publish(d.t.Context(), text))
	}
}

func (d *desk) letters() []silo.DeadLetter {
	d.t.Helper()
	page, err := d.Silo(0).DeadLetters(d.t.Context(), silo.DeadLetterQuery{})
	require.NoError(d.t, err)
	return page.Letters
}

// warnings are those that siloctl status prints.
func (d *desk) warnings() string {
	d.t.Helper()
	r, err := d.Inspect(d.t.Context(), cluster.Inspection{})
	require.NoError(d.t, err)
	return strings.Join(append(r.Problems, r.Warnings...), "\n")
}

func numbers(n int) (all []string) {
	for i := range n {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

// wait is a method that takes as long as the event says.
func wait(ctx context.Context, _, text string) error {
	d, _ := time.ParseDuration(text) // other texts take no time
	return backoff.Wait(ctx, d)
}

// Eight keys are on all silos, so some are called from their own and some from another.
func TestASlowMethodRunsOnceAndHoldsUpNoOtherKey(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 3}, wait, func(t *testing.T, d *desk) {
		for _, n := range numbers(8) {
			d.publish(inbox.Notes, d.Key("slow"+n), "2h", "next")
		}

		other := d.neighbour(d.Key("slow0"))
		d.publish(inbox.Notes, other, numbers(1100)...)
		time.Sleep(5 * time.Second)
		require.Equal(t, numbers(1100), d.got(other))

		d.Advance(2 * time.Hour)
		for _, n := range numbers(8) {
			require.Equal(t, []string{"2h", "next"}, d.got(d.Key("slow"+n)))
			require.Equal(t, 2, d.tried(d.Key("slow"+n)))
		}
	})
}

func TestEachTryThatTimesOutIsCounted(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 3}, wait, func(t *testing.T, d *desk) {
		for _, n := range numbers(8) {
			d.publish(inbox.Jobs, d.Key(n), "3m", "100s")
		}

		d.Advance(8 * time.Minute)
		for _, n := range numbers(8) {
			require.Equal(t, []string{"100s"}, d.got(d.Key(n)))
			require.Equal(t, 3+1, d.tried(d.Key(n)))
		}

		require.Len(t, d.letters(), 8)
	})
}

// Far more events wait behind the one that fails than silos keep in memory. They outlast a restart of each silo, and so does
// the count of tries.
func TestAKeyThatFailsHoldsUpOnlyItself(t *testing.T) {
	fails := func(_ context.Context, _, text string) error {
		if text == "bad" {
			return errBad
		}
		return nil
	}

	atDesk(t, graintest.Config{Silos: 3}, fails, func(t *testing.T, d *desk) {
		bad := d.Key("bad")
		other := d.neighbour(bad)
		d.publish(inbox.Notes, bad, "bad")

		for _, n := range numbers(1500) {
			d.publish(inbox.Notes, bad, n)
			d.publish(inbox.Notes, other, n)
		}

		time.Sleep(10 * time.Second)
		require.Equal(t, numbers(1500), d.got(other))
		require.Empty(t, d.got(bad))
		require.Contains(t, d.warnings(), "the method fails, and the events of those keys wait")

		for i := range 3 {
			require.NoError(t, d.Stop(t.Context(), i))
			d.Restart(i)
		}

		d.Advance(8 * time.Minute)
		require.Equal(t, numbers(1500), d.got(bad))
		require.Equal(t, numbers(1500), d.got(other))
		require.InDelta(t, 16, d.tried(bad)-1500, 2, "a try during a handover may not be noted")
		require.Len(t, d.letters(), 1)
		require.NotContains(t, d.warnings(), "the method fails")
	})
}

func TestAGrainThatCannotActivateHoldsUpOnlyItself(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 2}, nil, func(t *testing.T, d *desk) {
		gone := d.Key("gone")
		d.Activate = func(key string) error {
			if key == gone {
				return errors.New("there is no such user")
			}
			return nil
		}

		d.publish(inbox.Notes, gone, "hello")
		d.publish(inbox.Notes, d.neighbour(gone), numbers(1100)...)
		time.Sleep(time.Second)
		require.Len(t, d.got(d.neighbour(gone)), 1100)

		d.Advance(8 * time.Minute)
		all := d.letters()
		require.Len(t, all, 1)
		require.Contains(t, all[0].Error, "there is no such user")
		require.Equal(t, 16, all[0].Tries)
	})
}

// Both sorts of subscription give an event up, and get it again on an administrator's order, after it has expired.
func TestADeadLetterIsRetried(t *testing.T) {
	var fixed atomic.Bool
	do := func(ctx context.Context, _, text string) error {
		if text == "bad" && !fixed.Load() || stream.Retried(ctx) != (text == "bad" && fixed.Load()) {
			return errBad
		}
		return nil
	}

	events := stream.NewMemoryWith(stream.Retention{MaxAge: time.Minute})
	atDesk(t, graintest.Config{Silos: 2, Streams: events, IdleAfter: time.Hour}, do, func(t *testing.T, d *desk) {
		worker, follower := d.Key("worker"), d.Key("follower")
		require.NoError(t, inbox.GetInbox(d, follower).Follow(t.Context(), 0, ""))
		d.publish(inbox.Jobs, worker, "bad", "good")
		d.publish(inbox.Tips, follower, "bad", "good")
		d.Advance(8 * time.Minute)
		all := d.letters()
		require.Len(t, all, 2)
		require.Equal(t, []string{"OnJob", "onTip"}, []string{all[0].Method, all[1].Method})

		fixed.Store(true)
		require.NoError(t, d.Silo(0).RetryDeadLetters(t.Context(), all[0].ID, all[1].ID))
		time.Sleep(5 * time.Second)
		require.Equal(t, []string{"good", "bad"}, d.got(worker))
		require.Contains(t, d.got(follower), "bad")
		require.Empty(t, d.letters())
	})
}

// The grain leaves memory between its attempts, again and again, and each activation subscribes again.
func TestASubscriptionCountsTriesAcrossActivations(t *testing.T) {
	fails := func(_ context.Context, _, text string) error {
		if text == "bad" {
			return errBad
		}
		return nil
	}

	atDesk(t, graintest.Config{Silos: 2, IdleAfter: 10 * time.Second}, fails, func(t *testing.T, d *desk) {
		key := d.Key("follower")
		activations := 0
		d.publish(inbox.Tips, key, "bad", "good")

		for ; len(d.got(key)) == 0; activations++ {
			require.Less(t, activations, 16, "the event is never given up")
			require.NoError(t, inbox.GetInbox(d, key).Follow(t.Context(), 0, ""))
			d.Advance(time.Minute)
		}

		require.Greater(t, activations, 2)
		require.Equal(t, 16+1, d.tried(key))
		require.Equal(t, 16, d.letters()[0].Tries)

		// The count has left with the event.
		require.NoError(t, inbox.GetInbox(d, key).Follow(t.Context(), 0, ""))
		time.Sleep(2 * time.Second)
		require.Equal(t, []string{"good"}, d.got(key))
	})
}

func TestATryOfASubscriptionEndsAfterADay(t *testing.T) {
	var ended atomic.Pointer[error]
	hangs := func(ctx context.Context, _, _ string) error {
		if ended.Load() != nil {
			return nil
		}

		<-ctx.Done()
		ended.Store(new(context.Cause(ctx)))
		return ctx.Err()
	}

	atDesk(t, graintest.Config{Silos: 1, IdleAfter: 48 * time.Hour}, hangs, func(t *testing.T, d *desk) {
		key := d.Key("follower")
		require.NoError(t, inbox.GetInbox(d, key).Follow(t.Context(), 0, "slow"))
		d.Advance(24*time.Hour - time.Minute)
		require.Nil(t, ended.Load())

		d.Advance(2 * time.Minute)
		require.Equal(t, []string{"slow"}, d.got(key))
		require.Equal(t, 2, d.tried(key))
		require.ErrorIs(t, *ended.Load(), context.DeadlineExceeded)
	})
}

func TestOnlySilosBringEvents(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 2}, nil, func(t *testing.T, d *desk) {
		device, err := d.Device("ann").Online(t.Context())
		require.NoError(t, err)

		for _, c := range []grains.Caller{d, device} {
			for _, number := range []uint32{wire.DeliverNumber, wire.DeliverNumber + 15} { // of events, and of a subscription's retries
				for _, n := range numbers(4) {
					method := &wire.Method[struct{}, struct{}]{Number: number, Args: wire.EmptyCodec, Result: wire.EmptyCodec}
					_, err := wire.Call(t.Context(), wire.NewRef(c, "inbox.Inbox", d.Key(n)), method, struct{}{})
					require.ErrorIs(t, err, grains.ErrDenied)
				}
			}
		}
	})
}

func TestWhatIsTooLargeIsRefusedOnEveryPath(t *testing.T) {
	const limit = 100 << 10
	for name, c := range map[string]graintest.Config{
		"MaxMessage": {Silos: 3, MaxMessage: limit},
		"MaxBytes":   {Silos: 3, Streams: stream.NewMemoryWith(stream.Retention{MaxBytes: 2 * limit})},
	} {
		t.Run(name, func(t *testing.T) {
			atDesk(t, c, nil, func(t *testing.T, d *desk) {
				ctx := t.Context()
				device, err := d.Device("ann").Online(ctx)
				require.NoError(t, err)
				paths := map[string]func(key string, bytes int) error{
					"grain":         func(key string, bytes int) error { return inbox.GetInbox(d, key).Send(ctx, bytes, false) },
					"grain's block": func(key string, bytes int) error { return inbox.GetInbox(d, key).Send(ctx, bytes, true) },
				}

				for name, c := range map[string]grains.Caller{"client": d, "silo": d.Silo(1), "device": device} {
					publish := func(ctx context.Context, key string, bytes int) error {
						return inbox.Notes.At(c, key).Publish(ctx, strings.Repeat("x", bytes))
					}
					paths[name] = func(key string, bytes int) error { return publish(ctx, key, bytes) }
					paths[name+"'s block"] = func(key string, bytes int) error {
						return txn.Atomic(ctx, c, func(ctx context.Context) error { return publish(ctx, key, bytes) })
					}
				}

				for name, send := range paths {
					for _, n := range numbers(3) {
						key := d.Key(name + n)
						require.ErrorIs(t, send(key, limit+1), grains.ErrTooLarge, name)
						require.NoError(t, send(key, limit), name)
						time.Sleep(time.Second)
						require.Len(t, d.got(key), 1, name)
					}
				}
			})
		})
	}
}

// Other programs, and earlier releases, store events that fit in no message.
func TestAnEventOverTheLimitThatIsStoredArrives(t *testing.T) {
	events := stream.NewMemory()
	atDesk(t, graintest.Config{Silos: 3, Streams: events, MaxMessage: 64 << 10}, nil, func(t *testing.T, d *desk) {
		log, err := events.Open(wire.EventSite{})
		require.NoError(t, err)
		large := strings.Repeat("x", 200<<10)
		for _, n := range numbers(8) {
			_, err := log.Append(t.Context(), "notes", wire.Event{Key: d.Key(n), Data: []byte(large)})
			require.NoError(t, err)
			d.publish(inbox.Notes, d.Key(n), "small")
		}

		time.Sleep(time.Second)
		for _, n := range numbers(8) {
			require.True(t, slices.Equal([]string{large, "small"}, d.got(d.Key(n))))
		}

		topic := inbox.Notes.At(d, d.Key("0"))
		e, err := first(t, topic, stream.Start)
		require.ErrorIs(t, err, grains.ErrTooLarge)

		e, err = first(t, topic, e.At)
		require.NoError(t, err)
		require.Equal(t, "small", e.Value)
	})
}

// first returns what a loop gets first, within a second.
func first(t *testing.T, of stream.Topic[string], after stream.Position) (stream.Event[string], error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()

	for e, err := range of.Events(ctx, after) {
		return e, err
	}

	return stream.Event[string]{}, fmt.Errorf("the loop over %s has ended without a word", of)
}

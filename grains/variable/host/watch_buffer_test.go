package host

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// pull returns the function that waits for the next value of a watch.
func pull[V any](t *testing.T, watch iter.Seq2[V, error]) func() V {
	next, stop := iter.Pull2(watch)
	t.Cleanup(stop)

	return func() V {
		t.Helper()
		v, err, _ := next()
		require.NoError(t, err)
		return v
	}
}

func TestAWatchDoesNotGoBackAtAnotherReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		w.silent(true)
		n := count.At(w.client(), "k")
		first := w.first(theCount)
		require.NoError(t, n.Add(t.Context(), 10))
		next := pull(t, n.Watch(t.Context(), nil))
		require.EqualValues(t, 10, next())

		time.AfterFunc(time.Second, func() { w.kill(first) })
		time.AfterFunc(2*time.Second, func() { assert.NoError(t, n.Add(t.Context(), 1)) })
		require.EqualValues(t, 11, next())

		synctest.Wait()
		w.kill(1 - first)
		began := time.Now()

		for _, err := range n.Watch(t.Context(), nil) {
			requireNotExecuted(t, err)
		}

		require.InDelta(t, 30, time.Since(began).Seconds(), 1)
	})
}

// A silo still takes requests while it closes its store. The watcher must not alternate between that replica and the next.
func TestAWatchStaysAwayFromAClosedReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		n := count.At(w.client(), "k")
		require.NoError(t, n.Add(t.Context(), 10))
		require.NoError(t, w.host(w.first(theCount)).Close())

		var tail wire.Tail
		ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Tail = &tail })
		for range 4 {
			_, err := n.Value(ctx)
			require.NoError(t, err)
		}
		require.Equal(t, 1, w.served(opRead), "only the first step reads the whole state")
	})
}

func TestASlowWatcherGetsSeveralChangesAsOne(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		set := bag.On(w.client())
		watchBuffers := w.host(0).watchBuffers
		next := pull(t, set.Watch(t.Context(), nil))
		require.Zero(t, next())
		require.NoError(t, set.Add(t.Context(), "a"))
		require.Equal(t, []string{"a"}, next().Added)

		for i := range 5 {
			require.NoError(t, set.Add(t.Context(), strings.Repeat(fmt.Sprint(i), maxWatchBufferBytes/4)))
		}
		require.LessOrEqual(t, watchBuffers.bytes, maxWatchBufferBytes)
		require.Equal(t, 5, len(next().Added))

		require.NoError(t, set.Remove(t.Context(), "a"))
		require.NoError(t, set.Add(t.Context(), "b"))
		time.Sleep(2 * tuning.Get().TrailTime)
		synctest.Wait()
		require.Empty(t, watchBuffers.byID)
		require.Zero(t, watchBuffers.bytes)
		require.Equal(t, declare.Change[string]{Added: []string{"b"}, Removed: []string{"a"}}, next())
	})
}

func TestWatchersBeyondTheLimitPoll(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		n := count.At(w.client(), "k")
		waiting := &w.host(0).watchBuffers.waiting
		waiting.Store(maxWaiting)
		next := pull(t, n.Watch(t.Context(), nil))
		require.Zero(t, next())

		time.AfterFunc(2500*time.Millisecond, func() {
			assert.EqualValues(t, maxWaiting, waiting.Load())
			assert.NoError(t, errors.Join(n.Add(t.Context(), 1), n.Add(t.Context(), 1)))
		})

		require.Equal(t, []int64{1, 2}, []int64{next(), next()})
		require.Equal(t, 5, w.asked[opPollChanges])
	})
}

// unreserved notes the largest answer for which a session reserves no room.
type unreserved struct {
	Transport
	largest int
}

func (u *unreserved) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	b, err := u.Transport.Request(ctx, to, payload)
	if Waits(payload) {
		u.largest = max(u.largest, len(b))
	}
	return b, err
}

func TestASessionWaitsOnlyForSmallAnswers(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		u := &unreserved{Transport: wires{w, -1, 0}}
		session := wire.NewPlace(user{kinds: w.kinds, at: NewClient(w.views, w.kinds, u, 0).ForSessions()})
		next := pull(t, bag.On(session).Watch(t.Context(), nil))
		require.Zero(t, next())

		for _, size := range []int{10, 10_000, maxWatchBufferBytes / 2, 20} {
			e := strings.Repeat("x", size)
			time.AfterFunc(time.Second, func() { assert.NoError(t, bag.On(w.on(0)).Add(t.Context(), e)) })
			require.True(t, next().Added[0] == e)
		}

		require.Less(t, u.largest, maxUntrustedReplyBytes)
		require.Equal(t, 1, w.served(opRead), "the whole set is read once")
		require.Equal(t, 1+4+2, w.served(opPollChanges))
	})
}

// A lost interest makes devices fetch the variable again at once, so they would ask the closed replica in a busy loop.
func TestAnInterestStaysAwayFromAClosedReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		closed := w.host(0)
		require.NoError(t, closed.Close())
		_, err := closed.subscribers.serveSubscription(t.Context(), request{op: opSubscription, version: 1})
		require.ErrorIs(t, err, errClosed)
	})
}

// earlierRelease makes replicas ignore what release 2c29b50 does not know of a read.
type earlierRelease struct{ Transport }

func (e earlierRelease) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	r, err := decodeRequest(payload)
	if err != nil {
		return nil, err
	}

	r.resumed = false
	r.amount = 0
	return e.Transport.Request(ctx, to, r.append(nil))
}

func TestAReaderCatchesUpWithoutWaiting(t *testing.T) {
	t.Parallel()
	for _, earlier := range []bool{false, true} {
		simulate(t, 1, func(t *testing.T, w *world) {
			var transport Transport = wires{w, -1, 0}
			if earlier {
				transport = earlierRelease{transport}
			}

			c := NewClient(w.views, w.kinds, transport, 0)
			tail := new(wire.Tail)
			catchUp := func() (gotState bool) {
				began := time.Now()
				tail.Now = true
				ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Tail = tail })
				require.NoError(t, c.Read(ctx, theBag, func(wire.Object) { gotState = true }))
				require.Less(t, time.Since(began), longPollTimeout)

				return gotState
			}
			require.True(t, catchUp())
			require.Equal(t, earlier, catchUp(), "an earlier release does not say that its answer is current")
			require.NoError(t, bag.On(w.on(0)).Add(t.Context(), "a"))
			require.Equal(t, earlier, catchUp())
			require.Len(t, tail.Novelties, 1)

			c.Committed(theBag, 7)
			began := time.Now()
			catchUp()
			require.GreaterOrEqual(t, time.Since(began), lagTimeout, "it waits for the caller's own commit, as a read does")
		})
	}
}

func TestAReaderThatCatchesUpGetsWhatIsNotDurableYet(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		w.synced()
		h := w.host(1)
		tail := new(wire.Tail)
		catchUp := func() (gotState bool) {
			tail.Now = true
			ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Tail = tail })
			require.NoError(t, h.Read(ctx, theBag, func(wire.Object) { gotState = true }))
			return gotState
		}
		require.True(t, catchUp())

		stalled, resume := context.WithCancel(t.Context())
		defer resume()
		go func() {
			assert.NoError(t, h.queue.betweenBatches(func() error {
				<-stalled.Done()
				return nil
			}))
		}()
		synctest.Wait()
		require.NoError(t, bag.On(w.on(0)).Add(t.Context(), "a"))
		w.eventually("a read shows the write", func() bool {
			has, err := bag.On(w.on(1)).Contains(t.Context(), "a")
			return has && err == nil
		})
		require.False(t, catchUp())
		require.Len(t, tail.Novelties, 1)

		resume()
		w.synced()
		synctest.Wait()
		require.Empty(t, h.replicator.notDurable(theBag))
	})
}

func TestALargeStateIsWithheld(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, w *world) {
		require.NoError(t, bag.On(w.on(0)).Add(t.Context(), strings.Repeat("x", 1000)))
		for most, withheld := range map[int]bool{0: false, 999: true, 2000: false} {
			raw := wire.RawRead{Max: most}
			size := 0
			ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Raw = &raw })
			require.NoError(t, NewClient(w.views, w.kinds, wires{w, -1, 0}, 0).Read(ctx, theBag, func(o wire.Object) { size = len(o.State()) }))
			require.Equal(t, []bool{withheld, !withheld}, []bool{raw.Withheld > 1000, size > 1000}, most)
		}
	})
}

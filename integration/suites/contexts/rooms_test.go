package contexts

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// screen is a Listener that keeps what it hears.
type screen struct {
	stop func()

	mu    sync.Mutex
	texts []string
}

func (s *screen) Said(_ context.Context, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.texts = append(s.texts, text)
}

// heard lets calls arrive, and returns all texts so far.
func (s *screen) heard() []string {
	time.Sleep(time.Second)

	s.mu.Lock()
	defer s.mu.Unlock()

	return slices.Clone(s.texts)
}

// joinRoom returns a new room, and a listener of it on the client.
func joinRoom(t *testing.T, c *graintest.Cluster) (int64, *screen) {
	listener := new(screen)
	ref, stop, err := ObserveListener(c, listener)
	require.NoError(t, err)
	listener.stop = stop

	id := NewID()
	require.NoError(t, GetRoom(c, id).Join(t.Context(), ref))

	return id, listener
}

func say(ctx context.Context, from grains.Caller, room int64, text string) error {
	_, err := GetRoom(from, room).Say(ctx, text)
	return err
}

func dropped(c *graintest.Cluster, silos ...int) (sum uint64) {
	for _, i := range silos {
		sum += c.Silo(i).Stats().Observers.Dropped
	}

	return sum
}

func TestObserversHearOnlyOfTransactionsThatCommit(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		for _, from := range []grains.Caller{c, c.Silo(0), c.Silo(1), c.Silo(2)} {
			room, listener := joinRoom(t, c)

			err := txn.Atomic(t.Context(), from, func(ctx context.Context) error {
				require.NoError(t, say(ctx, from, room, "aborted"))
				return errAborted
			})
			require.ErrorIs(t, err, errAborted)

			require.NoError(t, txn.Atomic(t.Context(), from, func(ctx context.Context) error {
				require.NoError(t, say(ctx, from, room, "first"))
				require.NoError(t, say(ctx, from, room, "second"))
				require.Empty(t, listener.heard())

				return Written.At(from, room).Set(ctx, "written")
			}))
			require.NoError(t, txn.Atomic(t.Context(), from, func(ctx context.Context) error { return say(ctx, from, room, "without writes") }))
			_, err = txn.ReadAtomic(t.Context(), from, func(ctx context.Context) (int, error) { return GetRoom(from, room).Say(ctx, "read-only") })
			require.NoError(t, err)
			require.NoError(t, say(t.Context(), from, room, "outside"))

			require.Equal(t, []string{"first", "second", "without writes", "read-only", "outside"}, listener.heard())
		}

		require.Zero(t, dropped(c, 0, 1, 2))
	})
}

func TestObserversHearOfEachCommitOnceUnderContention(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		room, listener := joinRoom(t, c)
		other := NewID()

		var want []string
		var attempts atomic.Int64
		var transactions sync.WaitGroup
		for i := range 30 {
			text := fmt.Sprint(i)
			want = append(want, text)

			// Half of the transactions take the two runs in the other order, so some of them make several attempts.
			from := c.Silo(i % 3)
			transactions.Go(func() {
				require.NoError(t, txn.Atomic(t.Context(), from, func(ctx context.Context) error {
					if err := say(ctx, from, room, text); err != nil {
						return err
					}
					attempts.Add(1)

					for _, run := range []int{i % 2, 1 - i%2} {
						time.Sleep(10 * time.Millisecond)
						if err := Billing.At(from, fmt.Sprint(run)).Start(ctx, Run{ID: other}); err != nil {
							return err
						}
					}

					return nil
				}))
			})
		}
		transactions.Wait()

		require.Greater(t, int(attempts.Load()), len(want))
		require.ElementsMatch(t, want, listener.heard())
	})
}

func TestLaterCallsOfAnObserverWaitForATransaction(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		room, listener := joinRoom(t, c)

		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			require.NoError(t, say(ctx, c, room, "inside"))
			require.NoError(t, say(t.Context(), c, room, "outside"))
			require.Empty(t, listener.heard())

			return nil
		}))

		require.Equal(t, []string{"inside", "outside"}, listener.heard())
	})
}

func TestARoomForgetsAnObserverThatIsGoneAlsoInTransactions(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		room, listener := joinRoom(t, c)
		listenersLeft := func() int {
			left, err := txn.AtomicValue(t.Context(), c, func(ctx context.Context) (int, error) { return GetRoom(c, room).Say(ctx, "hello") })
			require.NoError(t, err)
			time.Sleep(time.Second)

			return left
		}
		require.Equal(t, 1, listenersLeft())

		listener.stop()
		listenersLeft()
		require.Zero(t, listenersLeft())
	})
}

func TestCallsOfObserversBeyondTheLimitAreCounted(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		room, listener := joinRoom(t, c)

		require.NoError(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
			for range 1030 {
				require.NoError(t, say(ctx, c, room, "hello"))
			}

			return nil
		}))

		require.Len(t, listener.heard(), 1024)
		require.EqualValues(t, 6, dropped(c, 0, 1, 2))
	})
}

func TestCallsOfObserversAreCountedIfTheirCoordinatorDies(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		// The room must be on another silo than the coordinator.
		var room int64
		var listener *screen
		for isOnSilo0 := true; isOnSilo0; {
			room, listener = joinRoom(t, c)
			before := c.Silo(0).Stats().Observers.Delivered
			require.NoError(t, say(t.Context(), c, room, "before"))
			require.Len(t, listener.heard(), 1)
			isOnSilo0 = c.Silo(0).Stats().Observers.Delivered > before
		}

		coordinator := c.Silo(0)
		ctx, cancel := context.WithCancel(t.Context())
		var transaction sync.WaitGroup
		transaction.Go(func() {
			_ = txn.Atomic(ctx, coordinator, func(ctx context.Context) error {
				_ = say(ctx, coordinator, room, "lost")
				<-ctx.Done()

				return ctx.Err()
			})
		})
		time.Sleep(time.Second)

		c.Kill(0)
		time.Sleep(time.Minute)
		cancel()
		transaction.Wait()

		require.NoError(t, say(t.Context(), c, room, "after"))
		require.Equal(t, []string{"before", "after"}, listener.heard())
		require.EqualValues(t, 1, dropped(c, 1, 2))
	})
}

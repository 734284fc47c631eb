package ordered

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestFullQueueRefusesBeforeTheDeadline(t *testing.T) {
	onCluster(t, graintest.Config{Queue: 4, Authorize: allowAll}, func(t *testing.T, f *fixture) {
		f.Put = f.recordAfter(5 * time.Second)
		key := f.keyOn(0)
		f.send(f.cluster, key, 5)

		for _, caller := range f.callers() {
			began := time.Now()
			err := GetInbox(caller, key).Put(f.within(time.Second), -1, nil)

			require.ErrorIs(t, err, grains.ErrOverloaded)
			require.InDelta(t, 900, time.Since(began).Milliseconds(), 50)
		}

		require.Equal(t, upTo(5), f.await(f.cluster, key))
	})
}

func TestSlowGrainsLeaveRoomForOthers(t *testing.T) {
	for name, config := range map[string]graintest.Config{"calls": {Calls: 256}, "bytes": {CallBytes: 4 << 20}} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, config, func(t *testing.T, f *fixture) {
				release := make(chan struct{})
				defer close(release)
				f.Put = func(_ context.Context, self Self, n int64) error {
					if n < 0 {
						<-release
					}
					f.record(self, n)
					return nil
				}

				for range 3 {
					slow := GetInbox(f.cluster, f.keyOn(0))

					var err error
					for err == nil {
						err = slow.Put(f.within(100*time.Millisecond), -1, make([]byte, 16<<10))
					}
					require.ErrorIs(t, err, grains.ErrOverloaded)
				}
				require.Less(t, f.cluster.Silo(0).Stats().OneWay.Pending, 256)

				began := time.Now()
				key := f.keyOn(0)
				f.send(f.cluster, key, 300)

				require.Equal(t, upTo(300), f.await(f.cluster, key))
				require.Less(t, time.Since(began), time.Second)
			})
		})
	}
}

func TestQueueRunsAlthoughItsCallersFillTheSilo(t *testing.T) {
	onCluster(t, graintest.Config{Calls: 16}, func(t *testing.T, f *fixture) {
		f.Put = f.recordAfter(10 * time.Millisecond)
		key := f.keyOn(0)
		inbox := GetInbox(f.cluster.Silo(0), key)

		// Senders keep coming, so those that wait for room take all of Config.Calls.
		ctx := f.within(2 * time.Second)
		var senders sync.WaitGroup
		for range 40 {
			senders.Go(func() {
				for ctx.Err() == nil {
					_ = inbox.Put(ctx, 0, nil)
					time.Sleep(time.Millisecond)
				}
			})
		}

		time.Sleep(time.Second)
		require.Greater(t, len(f.recorded(key)), 90)
		senders.Wait()
	})
}

func TestCallsThatRunCountAgainstTheSilosRoom(t *testing.T) {
	onCluster(t, graintest.Config{Calls: 16}, func(t *testing.T, f *fixture) {
		f.Put = f.recordAfter(time.Second)

		for range 2 {
			for range 16 {
				f.send(f.cluster, f.keyOn(0), 1)
				time.Sleep(time.Millisecond)
			}
			require.ErrorIs(t, GetInbox(f.cluster, f.keyOn(0)).Put(t.Context(), 0, nil), grains.ErrOverloaded)

			time.Sleep(2 * time.Second)
		}
	})
}

func TestCallThatItsGrainWaitsForDoesNotWaitForRoom(t *testing.T) {
	onCluster(t, graintest.Config{Queue: 4}, func(t *testing.T, f *fixture) {
		key := f.keyOn(0)
		helper := f.keyOn(1)

		// The grain fills its own queue, and then has another grain send one more.
		f.Ask = func(ctx context.Context, self Self, _ int64) error {
			inbox := GetInbox(self, key)
			if self.Key() == helper {
				require.ErrorIs(t, inbox.Put(ctx, -1, nil), grains.ErrOverloaded)
				return nil
			}

			for _, n := range upTo(4) {
				require.NoError(t, inbox.Put(ctx, n, nil))
			}
			require.ErrorIs(t, inbox.Put(ctx, -1, nil), grains.ErrOverloaded)
			require.ErrorIs(t, inbox.Ask(ctx, 0), grains.ErrCycle)

			return GetInbox(self, helper).Ask(ctx, 0)
		}

		began := time.Now()
		require.NoError(t, GetInbox(f.cluster, key).Ask(t.Context(), 0))
		require.Less(t, time.Since(began), time.Second)
		require.Equal(t, upTo(4), f.await(f.cluster, key))
	})
}

func TestFullQueuesThatWaitForEachOtherFail(t *testing.T) {
	onCluster(t, graintest.Config{Queue: 2}, func(t *testing.T, f *fixture) {
		first := f.keyOn(0)
		second := f.keyOn(1)
		other := map[string]string{first: second, second: first}

		results := make(chan error, 2)
		f.Put = func(ctx context.Context, self Self, n int64) error {
			if n == 0 {
				time.Sleep(time.Second)
				results <- GetInbox(self, other[self.Key()]).Put(ctx, 3, nil)
			}
			return nil
		}

		began := time.Now()
		f.send(f.cluster, first, 3)
		f.send(f.cluster, second, 3)

		require.ErrorIs(t, errors.Join(<-results, <-results), grains.ErrOverloaded)
		require.LessOrEqual(t, time.Since(began), 30*time.Second)
		f.await(f.cluster, first)
		f.await(f.cluster, second)
	})
}

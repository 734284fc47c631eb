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

// Akka drops such calls to keep their order: see akka-core's issue 30957, and Akka.NET's 8501.
func TestFullQueueMovesWithItsGrain(t *testing.T) {
	onCluster(t, graintest.Config{Queue: 100, MaxMessage: 64 << 10}, func(t *testing.T, f *fixture) {
		f.Put = func(ctx context.Context, self Self, n int64) error {
			time.Sleep(10 * time.Millisecond)
			if tenant.Of(ctx) == "acme" && grains.OriginOf(ctx).Client {
				f.record(self, n)
			}
			return nil
		}

		const count = 1500
		key := f.keyOn(0)

		var sender sync.WaitGroup
		sender.Go(func() {
			for _, n := range upTo(count) {
				if err := GetInbox(f.cluster, key).Put(tenant.With(t.Context(), "acme"), n, make([]byte, 2<<10)); err != nil {
					t.Error(n, err)
				}
			}
		})

		time.Sleep(time.Second)
		require.NoError(t, f.cluster.Stop(t.Context(), 0))
		f.cluster.Restart(0)
		f.cluster.Settle()
		require.Less(t, len(f.recorded(key)), count, "the grain has not moved under load")

		sender.Wait()
		require.Equal(t, upTo(count), f.await(f.cluster, key))
	})
}

func TestLoopOfSelfSendsSurvivesAMove(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		const count = 500
		f.Put = func(ctx context.Context, self Self, n int64) error {
			time.Sleep(10 * time.Millisecond)
			f.record(self, n)
			if n == count-1 {
				return nil
			}
			return GetInbox(self, self.Key()).Put(ctx, n+1, nil)
		}

		key := f.keyOn(0)
		f.send(f.cluster, key, 1)
		require.NoError(t, f.cluster.Stop(t.Context(), 0))
		require.Less(t, len(f.recorded(key)), count, "the shutdown has waited for the loop")

		time.Sleep(10 * time.Second)
		require.Equal(t, upTo(count), f.recorded(key))
	})
}

func TestGrainsThatSendToEachOtherDoNotDelayAShutdown(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		first := f.keyOn(0)
		second := f.keyOn(0)
		other := map[string]string{first: second, second: first}

		const count = 500
		f.Put = func(ctx context.Context, self Self, n int64) error {
			time.Sleep(10 * time.Millisecond)
			f.record(self, n)
			if n == count-1 {
				return nil
			}
			return GetInbox(self, other[self.Key()]).Put(ctx, n+1, nil)
		}

		f.send(f.cluster, first, 1)
		f.send(f.cluster, second, 1)
		require.NoError(t, f.cluster.Stop(t.Context(), 0))

		time.Sleep(10 * time.Second)
		require.Equal(t, upTo(count), f.recorded(first))
		require.Equal(t, upTo(count), f.recorded(second))
	})
}

func TestWholeClusterRunsItsQueuesBeforeItStops(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		keys := []string{f.keyOn(0), f.keyOn(1), f.keyOn(2)}
		for _, key := range keys {
			f.send(f.cluster, key, 500)
		}

		var stops sync.WaitGroup
		for silo := range 3 {
			stops.Go(func() { _ = f.cluster.Stop(f.within(30*time.Second), silo) }) // The last silos lose their quorum.
		}
		stops.Wait()

		for _, key := range keys {
			require.Equal(t, upTo(500), f.recorded(key))
		}
	})
}

func TestQueueOfASiloThatWasCutOffNeverRunsLater(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		f.Put = f.recordAfter(100 * time.Millisecond)
		key := f.keyOn(0)
		inbox := GetInbox(f.cluster.Silo(1), key)
		f.send(f.cluster, key, 1000)

		f.cluster.Partition(0)
		time.Sleep(40 * time.Second)
		require.NoError(t, inbox.Put(t.Context(), 1000, nil))

		f.cluster.Heal()
		time.Sleep(40 * time.Second)

		ran := f.await(f.cluster, key)
		require.Less(t, len(ran), 1000)
		require.Equal(t, append(upTo(len(ran)-1), 1000), ran)
	})
}

func TestLostReplyIsUnknownAndNotRepeated(t *testing.T) {
	onCluster(t, graintest.Config{}, func(t *testing.T, f *fixture) {
		key := f.keyOn(0)
		inbox := GetInbox(f.cluster.Silo(1), key)
		require.NoError(t, inbox.Put(t.Context(), 0, nil))

		f.cluster.Drop(0, 1)
		err := inbox.Put(f.within(200*time.Millisecond), 1, nil)
		require.ErrorIs(t, err, grains.ErrUnknown)

		failure, _ := errors.AsType[*grains.CallError](err)
		require.Zero(t, failure.Call, "the ledger cannot tell the outcome of an ordered call")

		f.cluster.Heal()
		require.NoError(t, inbox.Put(t.Context(), 2, nil))
		require.Equal(t, upTo(3), f.await(f.cluster, key))
	})
}

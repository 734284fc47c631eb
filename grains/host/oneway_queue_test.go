package host_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAOneWayCallMayWaitForALaterOne(t *testing.T) {
	t.Parallel()
	eachPlace(t, func(t *testing.T, w *world, key string) {
		ctx := within(t, 20*time.Second)
		later, got := make(chan int, 1), make(chan int, 1) // one: each has one value
		require.NoError(t, w.poke(ctx, w.silos[0], key, func(ctx context.Context, _ *grain) error {
			n, _ := grains.Receive(ctx, later)
			got <- n
			return nil
		}))

		require.NoError(t, w.poke(ctx, w.silos[0], key, func(context.Context, *grain) error {
			later <- 7
			return nil
		}))

		require.Equal(t, 7, <-got)
	})
}

func TestOneWayCallsBehindASlowOneKeepDeadlinesAndBounds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := hermit(t, grainhost.Config{Queue: 3})
		sleep := poke
		sleep.Do = func(_ context.Context, _ any, d int64) (struct{}, error) {
			time.Sleep(time.Duration(d))
			return struct{}{}, nil
		}

		send := func(ctx context.Context, d time.Duration) {
			require.NoError(t, wire.Send(ctx, wire.NewRef(n, kindName, "a"), &sleep, int64(d)))
			synctest.Wait()
		}

		send(t.Context(), 2*time.Millisecond)
		send(within(t, time.Millisecond), 0)
		time.Sleep(time.Second)
		require.Equal(t, wire.OneWayCounts{Delivered: 1, Undelivered: 1}, n.host.OneWay())

		send(t.Context(), 2*time.Second)
		for range 10 {
			send(t.Context(), 0)
		}

		time.Sleep(time.Second)
		require.Equal(t, wire.OneWayCounts{Delivered: 1, Undelivered: 8, Pending: 4}, n.host.OneWay())
		require.Equal(t, grainhost.Refused{Grain: 7, Expired: 1}, n.host.Stats().Refused)
	})
}

package behavior

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
)

func TestCancellationReachesTheLastGrainOfAChain(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.onEachRoute(func(via route, target Actor) {
			var hasEnded atomic.Bool
			waitForCancellation := f.step(func(ctx context.Context, _ *actor) (int, error) {
				<-ctx.Done()
				hasEnded.Store(true)

				return 0, ctx.Err()
			})

			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)

			_, err := target.Run(ctx, f.forward("middle", f.forward("last", waitForCancellation)))
			require.ErrorIs(t, err, context.Canceled, via)

			time.Sleep(time.Second)
			require.True(t, hasEnded.Load(), via)
		})
	})
}

func TestACallWithACancelledContextDoesNotRun(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var runs atomic.Int64
		method := f.step(func(context.Context, *actor) (int, error) { return int(runs.Add(1)), nil })
		iterator := f.iterator(func(context.Context, *actor, func(int, error) bool) { runs.Add(1) })

		ctx, cancel := context.WithCancel(t.Context())
		cancel()

		f.onEachRoute(func(via route, target Actor) {
			_, err := target.Run(ctx, method)
			require.ErrorIs(t, err, context.Canceled, via)
			require.ErrorIs(t, err, grains.ErrNotExecuted, via)

			var iteratorErr error
			for _, err := range target.Iterate(ctx, iterator) {
				iteratorErr = err
			}
			require.ErrorIs(t, iteratorErr, context.Canceled, via)
		})

		time.Sleep(time.Second)
		require.Zero(t, runs.Load())
	})
}

func TestACallThatExpiresInTheQueueDoesNotRun(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var runs atomic.Int64
		count := f.step(func(context.Context, *actor) (int, error) { return int(runs.Add(1)), nil })

		f.onEachRoute(func(via route, target Actor) {
			go func() {
				_, err := target.Run(t.Context(), f.sleep(2*time.Second))
				assert.NoError(t, err, via)
			}()
			time.Sleep(100 * time.Millisecond)

			_, err := target.Run(f.timeout(time.Second), count)
			require.ErrorIs(t, err, context.DeadlineExceeded, via)

			time.Sleep(2 * time.Second)
			require.Zero(t, runs.Load(), via)
		})
	})
}

func TestOnlyACallerOnTheSameSiloWaitsPastItsDeadline(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.onEachRoute(func(via route, target Actor) {
			start := time.Now()
			_, err := target.Run(f.timeout(time.Second), f.sleep(3*time.Second))

			if via == fromOwnSilo {
				require.NoError(t, err)
				require.Equal(t, 3*time.Second, time.Since(start))

				return
			}

			require.ErrorIs(t, err, context.DeadlineExceeded, via)
			require.ErrorIs(t, err, grains.ErrUnknown, via)
			require.Less(t, time.Since(start), 2*time.Second, via)
		})

		time.Sleep(3 * time.Second)
	})
}

func TestARemoteCallWithoutADeadlineEndsAfterThirtySeconds(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		key := f.keyOn(0)
		callers := []grains.Caller{f.cluster, f.cluster.Silo(1)}
		waitForever := f.step(func(ctx context.Context, _ *actor) (int, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		})

		concurrently(len(callers), func(index int) {
			start := time.Now()
			_, err := GetActor(callers[index], key).Run(t.Context(), waitForever)

			assert.Error(t, err)
			assert.InDelta(t, 30, time.Since(start).Seconds(), 1)
		})
	})
}

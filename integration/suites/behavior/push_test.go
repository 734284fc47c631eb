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

type listenerFunc func(ctx context.Context, number int)

func (hear listenerFunc) Hear(ctx context.Context, number int) { hear(ctx, number) }

func TestAnObserverMayCallItsGrainAndSurvivesAPanic(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		notify := f.step(func(ctx context.Context, self *actor) (int, error) {
			for number := range 5 {
				self.listeners.Notify(func(listener ListenerRef) error { return listener.Hear(ctx, number) })
			}

			return self.listeners.Len(), nil
		})

		for _, caller := range []grains.Caller{f.cluster, f.cluster.Silo(0), f.cluster.Silo(1)} {
			target := GetActor(caller, f.keyOn(0))

			var heard recorder[int]
			listener, stop, err := ObserveListener(caller, listenerFunc(func(ctx context.Context, number int) {
				if number == 2 {
					panic("the observer is broken")
				}

				_, err := target.Run(ctx, f.identify())
				assert.NoError(t, err)
				heard.add(number)
			}))
			require.NoError(t, err)

			require.NoError(t, target.Subscribe(t.Context(), listener))
			require.NoError(t, target.Subscribe(t.Context(), listener))
			require.Equal(t, 1, f.mustRun(target, notify), "the second subscription renews the first")

			time.Sleep(time.Second)
			stop()
			require.Equal(t, []int{0, 1, 3, 4}, heard.all())
		}
	})
}

func TestEachOneWayCallOfABurstRunsOnceOrIsCounted(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const calls = 1500 // more than the queue of a grain holds

		undelivered := func() int {
			total := f.cluster.OneWay().Undelivered
			for silo := range f.silos {
				total += f.cluster.Silo(silo).Stats().OneWay.Undelivered
			}

			return int(total)
		}

		f.onEachRoute(func(via route, target Actor) {
			undeliveredBefore := undelivered()

			runs := make([]atomic.Int64, calls)
			for index := range calls {
				count := f.step(func(context.Context, *actor) (int, error) {
					time.Sleep(time.Millisecond)
					return int(runs[index].Add(1)), nil
				})
				require.NoError(t, target.RunOneWay(t.Context(), count), via)
			}
			time.Sleep(3 * time.Second)

			total := 0
			for index := range calls {
				require.LessOrEqual(t, runs[index].Load(), int64(1), via)
				total += int(runs[index].Load())
			}

			require.GreaterOrEqual(t, total, 1024, via)
			require.Equal(t, calls-total, undelivered()-undeliveredBefore, via)
		})
	})
}

func TestAnIteratorThatIsInterruptedEndsWithAnError(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var running atomic.Int64
		count := f.iterator(func(_ context.Context, _ *actor, yield func(int, error) bool) {
			running.Add(1)
			defer running.Add(-1)

			for number := range 1000 {
				if !yield(number, nil) {
					return
				}
			}
		})

		// read calls interrupt in the middle of the loop, and returns the error that ends it.
		read := func(ctx context.Context, target Actor, interrupt func()) error {
			expected := 0
			for number, err := range target.Iterate(ctx, count) {
				if err != nil {
					return err
				}

				require.Equal(t, expected, number)
				expected++

				if number == 150 {
					interrupt()
				}
			}

			return nil
		}

		f.onEachRoute(func(via route, target Actor) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			require.ErrorIs(t, read(ctx, target, cancel), context.Canceled, via)

			deactivate := func() {
				f.mustRun(target, f.deactivate())
				time.Sleep(time.Second)
			}
			require.ErrorIs(t, read(t.Context(), target, deactivate), grains.ErrStreamLost, via)

			require.Zero(t, running.Load(), via)
		})
	})
}

package behavior

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
)

func TestATickCanCallItsOwnGrainOnlyIfItIsReentrant(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		callFromTick := func(options ...grains.TimerOption) error {
			result := make(chan error, 1)
			startTimer := f.step(func(_ context.Context, self *actor) (int, error) {
				tick := func(ctx context.Context) error {
					_, err := GetActor(self, self.Key()).Run(ctx, f.identify())
					result <- err

					return nil
				}
				_, err := grains.After(self, 0, tick, options...)

				return 0, err
			})
			f.mustRun(f.actor("a"), startTimer)

			return <-result
		}

		require.ErrorIs(t, callFromTick(), grains.ErrCycle)
		require.NoError(t, callFromTick(grains.Reentrant))
	})
}

func TestACycleThatBeginsInAReminderIsDetected(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		result := make(chan error, 1)
		f.onReminder = func(ctx context.Context, self *actor) error {
			_, err := GetActor(self, "b").Run(ctx, f.forward("a", f.identify()))
			result <- err

			return nil
		}

		require.NoError(t, SetActorRemind(t.Context(), f.actor("a"), grains.In(time.Second)))
		require.ErrorIs(t, <-result, grains.ErrCycle)
	})
}

func TestSlowTicksDoNotDelayTheTimersOfOtherGrains(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const timers = 600

		var started atomic.Int64
		slowTick := func(context.Context) error {
			started.Add(1)
			time.Sleep(2 * time.Second)

			return nil
		}
		startTimer := f.step(func(_ context.Context, self *actor) (int, error) {
			_, err := grains.After(self, time.Second, slowTick)
			return 0, err
		})

		concurrently(timers, func(index int) {
			_, err := f.actor(fmt.Sprint(index)).Run(t.Context(), startTimer)
			assert.NoError(t, err)
		})

		time.Sleep(2 * time.Second)
		require.EqualValues(t, timers, started.Load())
	})
}

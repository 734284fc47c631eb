package behavior

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
)

func TestOnActivateCanCallItsCallerOnlyIfThatIsReentrant(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.onActivate = func(ctx context.Context, self *actor) error {
			if !strings.HasPrefix(self.Key(), "child-") {
				return nil
			}

			_, err := GetActor(self, "parent").Run(ctx, f.identify())

			return err
		}

		// Some of the children are on the parent's silo, and some are not.
		for index := range 8 {
			callChild := f.forward(fmt.Sprint("child-", index), f.identify())

			_, err := f.actor("parent").Run(t.Context(), callChild)
			require.ErrorIs(t, err, grains.ErrCycle)

			_, err = f.actor("parent").RunReentrant(t.Context(), callChild)
			require.NoError(t, err)
		}
	})
}

func TestACallBackToAGrainThatIsActivatingIsACycle(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.onActivate = func(ctx context.Context, self *actor) error {
			if self.Key() != "a" {
				return nil
			}

			_, err := GetActor(self, "b").Run(ctx, f.forward("a", f.identify()))

			return err
		}

		_, err := f.actor("a").RunReentrant(t.Context(), f.identify())
		require.ErrorIs(t, err, grains.ErrNotExecuted)
		require.ErrorIs(t, err, grains.ErrCycle)
	})
}

func TestAGrainThatDeactivatesInOnActivateServesItsFirstCall(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.onActivate = func(_ context.Context, self *actor) error {
			if self.activation > 10 {
				return ErrClosed // ends a loop of activations, in which simulated time would stand still
			}

			grains.Deactivate(self)

			return nil
		}

		require.Equal(t, 1, f.mustRun(f.actor("a"), f.identify()))
		require.Equal(t, 2, f.mustRun(f.actor("a"), f.identify()))
	})
}

func TestDeactivationsUnderLoadLoseNoCall(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const calls = 200

		var active atomic.Int64
		f.onActivate = func(_ context.Context, self *actor) error {
			if self.Key() != "busy" {
				return nil
			}

			assert.EqualValues(t, 1, active.Add(1), "two activations overlap")

			tick := func(ctx context.Context) error {
				_, err := GetActor(self, "clock").Run(ctx, f.sleep(3*time.Millisecond))
				return err
			}
			_, err := grains.Every(self, 5*time.Millisecond, tick, grains.Reentrant)

			return err
		}
		f.onDeactivate = func(ctx context.Context, self *actor) error {
			if self.Key() != "busy" {
				return nil
			}

			defer active.Add(-1)

			return self.saved.Save(ctx)
		}

		concurrently(calls, func(index int) {
			count := f.step(func(ctx context.Context, self *actor) (int, error) {
				if index%20 == 0 {
					grains.Deactivate(self)
				}

				_, err := GetActor(self, fmt.Sprint("callee-", index)).Run(ctx, f.sleep(7*time.Millisecond))
				self.saved.Value++

				return 0, err
			})

			time.Sleep(time.Duration(index) * time.Millisecond)

			_, err := f.actor("busy").RunReentrant(t.Context(), count)
			assert.NoError(t, err)
		})

		require.Equal(t, calls, f.mustRun(f.actor("busy"), f.readSaved()))

		// When the test's cluster stops, its last silo may have no quorum left for the save in OnDeactivate.
		f.mustRun(f.actor("busy"), f.deactivate())
		time.Sleep(time.Second)
		require.Zero(t, active.Load())
	})
}

func TestKeepAliveAcceptsTheLongestDuration(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		keepForever := f.step(func(_ context.Context, self *actor) (int, error) {
			grains.KeepAlive(self, math.MaxInt64)
			return self.activation, nil
		})

		kept := f.mustRun(f.actor("kept"), keepForever)
		idle := f.mustRun(f.actor("idle"), f.identify())
		f.cluster.Advance(time.Hour)

		require.Equal(t, kept, f.mustRun(f.actor("kept"), f.identify()))
		require.NotEqual(t, idle, f.mustRun(f.actor("idle"), f.identify()))
	})
}

func TestAWorkerRecoversFromAConstructorThatPanics(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var isRepaired atomic.Bool
		f.onNewWorker = func() {
			if !isRepaired.Load() {
				panic("the constructor is broken")
			}
		}

		// There are more calls than activations, so a failure that kept its place would block the later calls.
		concurrently(20, func(int) {
			_, err := GetWorker(f.cluster, 1).Activation(t.Context())
			assert.ErrorIs(t, err, grains.ErrNotExecuted)
		})

		isRepaired.Store(true)

		_, err := GetWorker(f.cluster, 1).Activation(t.Context())
		require.NoError(t, err)
	})
}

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
	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestOnlyTheWaitingMethodDecidesWhetherACycleRuns(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		callItself := f.forward("a", f.identify())
		callBack := f.forward("b", callItself)

		for _, cycle := range []Step{callItself, callBack} {
			_, err := f.actor("a").Run(t.Context(), cycle)
			require.ErrorIs(t, err, grains.ErrCycle)

			_, err = f.actor("a").RunReentrant(t.Context(), cycle)
			require.NoError(t, err)
		}

		callBackReentrantMethod := f.step(func(ctx context.Context, self *actor) (int, error) {
			return GetActor(self, "a").RunReentrant(ctx, f.identify())
		})

		_, err := f.actor("a").Run(t.Context(), f.forward("b", callBackReentrantMethod))
		require.ErrorIs(t, err, grains.ErrCycle)
	})
}

func TestTwoChainsOfReentrantCallsCrossWithoutADeadlock(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const length = 100
		keys := []string{f.keyOn(0), f.keyOn(1)}

		// Each step calls the other grain, and returns the number of calls that have followed it.
		chain := f.step(func(context.Context, *actor) (int, error) { return 0, nil })
		for range length {
			next := chain
			chain = f.step(func(ctx context.Context, self *actor) (int, error) {
				other := keys[0]
				if self.Key() == other {
					other = keys[1]
				}

				calls, err := GetActor(self, other).RunReentrant(ctx, next)

				return calls + 1, err
			})
		}

		concurrently(len(keys), func(index int) {
			calls, err := f.actor(keys[index]).RunReentrant(t.Context(), chain)
			assert.NoError(t, err)
			assert.Equal(t, length, calls)
		})
	})
}

func TestAReentrantMethodGivesUpItsTurnOnlyAtTheListedWaits(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const callers = 3

		// secondsFor runs the step of each caller in one grain, and returns how long all have taken.
		secondsFor := func(stepOf func(caller int) Step) float64 {
			start := time.Now()
			concurrently(callers, func(caller int) {
				_, err := f.actor("a").RunReentrant(t.Context(), stepOf(caller))
				assert.NoError(t, err)
			})

			return time.Since(start).Seconds()
		}

		sleep := func(int) Step { return f.sleep(time.Second) }
		require.InDelta(t, callers, secondsFor(sleep), 0.5, "a sleep keeps the turn")

		call := func(caller int) Step { return f.forward(fmt.Sprint("callee-", caller), f.sleep(time.Second)) }
		require.InDelta(t, 1, secondsFor(call), 0.5, "a call gives up the turn")

		receive := func(int) Step {
			return f.step(func(ctx context.Context, _ *actor) (int, error) {
				grains.Receive(ctx, time.After(time.Second))
				return 0, nil
			})
		}
		require.InDelta(t, 1, secondsFor(receive), 0.5, "Receive gives up the turn")
	})
}

func TestCallsFromTheGoroutinesOfAMethodRunInParallel(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		fanOut := f.step(func(ctx context.Context, self *actor) (int, error) {
			concurrently(50, func(index int) {
				_, err := GetActor(self, fmt.Sprint("callee-", index)).Run(ctx, f.sleep(time.Second))
				assert.NoError(t, err)
			})

			return 0, nil
		})

		start := time.Now()
		f.mustRun(f.actor("a"), fanOut)
		require.Less(t, time.Since(start), 2*time.Second)
	})
}

func TestAMethodThatHangsKeepsItsTurn(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		target := GetActor(f.cluster.Silo(0), f.keyOn(0))
		activation := f.mustRun(target, f.identify())

		release := make(chan struct{})
		hang := f.step(func(context.Context, *actor) (int, error) {
			<-release
			return 0, nil
		})
		require.NoError(t, target.RunOneWay(t.Context(), hang))
		f.cluster.Advance(time.Hour)

		_, err := target.Run(f.timeout(time.Second), f.identify())
		close(release)
		require.ErrorIs(t, err, grains.ErrNotExecuted)

		require.Equal(t, activation, f.mustRun(target, f.identify()))
	})
}

func TestAPanicKeepsTheActivationAndItsUnsavedChanges(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		changeAndPanic := f.step(func(_ context.Context, self *actor) (int, error) {
			self.saved.Value = 5
			panic("the method is half done")
		})

		f.onEachRoute(func(via route, target Actor) {
			_, err := target.Run(t.Context(), changeAndPanic)
			require.ErrorIs(t, err, grains.ErrPanic, via)
			require.Equal(t, 5, f.mustRun(target, f.readSaved()), via)

			f.mustRun(target, f.deactivate())
			require.Zero(t, f.mustRun(target, f.readSaved()), via)
		})
	})
}

func TestTurnsThatAreOverDoNotCountTowardsTheLimitOfAChain(t *testing.T) {
	onClusterWith(t, graintest.Config{Silos: 1}, func(t *testing.T, f *fixture) {
		const hops = 300
		results := make(chan error, hops) // one for each call

		// Each method calls the next grain on a goroutine, and returns while that call is running.
		var made atomic.Int64
		var relay Step
		relay = f.step(func(ctx context.Context, self *actor) (int, error) {
			time.Sleep(time.Second)

			hop := made.Add(1)
			if hop > hops {
				return 0, nil
			}

			go func() {
				_, err := GetActor(self, fmt.Sprint(hop)).Run(context.WithoutCancel(ctx), relay)
				results <- err
			}()
			time.Sleep(time.Millisecond)

			return 0, nil
		})

		f.mustRun(f.actor("first"), relay)
		for range hops {
			require.NoError(t, <-results)
		}
	})
}

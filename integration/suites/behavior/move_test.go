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

func TestOnDeactivateCanCallGrainsDuringAShutdown(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const sinks = 6 // some are on the silo that stops

		increment := f.step(func(ctx context.Context, self *actor) (int, error) {
			self.saved.Value++
			return 0, self.saved.Save(ctx)
		})
		flush := func(ctx context.Context, caller grains.Caller) error {
			for index := range sinks {
				_, err := GetActor(caller, fmt.Sprint("sink-", index)).Run(ctx, increment)
				assert.NoError(t, err)
			}

			return nil
		}

		key := f.keyOn(0)
		f.onDeactivate = func(ctx context.Context, self *actor) error {
			if self.Key() != key {
				return nil
			}

			return flush(ctx, self)
		}
		f.onDeactivateWorker = func(ctx context.Context, self *worker) error { return flush(ctx, self) }

		_, err := GetWorker(f.cluster.Silo(0), 1).Activation(t.Context())
		require.NoError(t, err)
		require.NoError(t, f.cluster.Stop(f.timeout(15*time.Second), 0))

		for index := range sinks {
			require.Equal(t, 2, f.mustRun(f.actor(fmt.Sprint("sink-", index)), f.readSaved()))
		}
	})
}

func TestOnDeactivateCanSaveButNotActivateAGrainWhenTheOnlySiloStops(t *testing.T) {
	onClusterWith(t, graintest.Config{Silos: 1}, func(t *testing.T, f *fixture) {
		f.onDeactivate = func(ctx context.Context, self *actor) error {
			_, err := GetActor(self, "sink").Run(ctx, f.identify())
			assert.ErrorIs(t, err, grains.ErrNotExecuted)

			self.saved.Value++

			return self.saved.Save(ctx)
		}
		f.mustRun(f.actor("a"), f.identify())

		require.NoError(t, f.cluster.Stop(f.timeout(15*time.Second), 0))
		f.cluster.Restart(0)
		f.cluster.Settle()

		require.Equal(t, 1, f.mustRun(f.actor("a"), f.readSaved()))
	})
}

func TestGrainsStayActiveWhenAnotherSiloLeaves(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var keys []string
		for range 20 {
			keys = append(keys, f.keyOn(0))
		}

		activations := func() []int {
			ofWorker, err := GetWorker(f.cluster.Silo(0), 1).Activation(t.Context())
			require.NoError(t, err)

			all := []int{ofWorker}
			for _, key := range keys {
				all = append(all, f.mustRun(f.actor(key), f.identify()))
			}

			return all
		}

		before := activations()
		require.NoError(t, f.cluster.Stop(t.Context(), 1))
		f.cluster.Settle()
		require.Equal(t, before, activations(), "after a shutdown")

		// A silo that joins takes grains from the others, so only the worker is certain to stay.
		f.cluster.Restart(1)
		f.cluster.Settle()
		require.Equal(t, before[0], activations()[0], "after a join")
	})
}

func TestAShutdownPassesQueuedCallsToTheNextSilo(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const calls = 100

		key := f.keyOn(1)
		callers := []grains.Caller{f.cluster, f.cluster.Silo(0)}

		var oneWayRuns atomic.Int64
		count := f.step(func(context.Context, *actor) (int, error) { return int(oneWayRuns.Add(1)), nil })

		stopped := make(chan error, 1)
		time.AfterFunc(200*time.Millisecond, func() { stopped <- f.cluster.Stop(t.Context(), 1) })

		concurrently(calls, func(index int) {
			target := GetActor(callers[index%len(callers)], key)
			assert.NoError(t, target.RunOneWay(t.Context(), count))

			_, err := target.Run(t.Context(), f.sleep(50*time.Millisecond))
			assert.NoError(t, err)
		})
		require.NoError(t, <-stopped)

		time.Sleep(2 * time.Second)
		require.EqualValues(t, calls, oneWayRuns.Load())
	})
}

func TestAShutdownEndsAWaitInReceive(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		key := f.keyOn(1)
		receive := f.step(func(ctx context.Context, _ *actor) (int, error) {
			_, isReceived := grains.Receive(ctx, make(chan int))
			assert.False(t, isReceived)

			return 0, ErrClosed
		})

		stopped := make(chan error, 1)
		time.AfterFunc(time.Second, func() { stopped <- f.cluster.Stop(t.Context(), 1) })

		start := time.Now()
		_, err := f.actor(key).Run(t.Context(), receive)
		require.ErrorIs(t, err, ErrClosed)
		require.Less(t, time.Since(start), 5*time.Second)
		require.NoError(t, <-stopped)
	})
}

func TestATickThatHangsDoesNotOutlastTheDeadlineOfAShutdown(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		release := make(chan struct{})
		defer close(release)

		hang := func(context.Context) error {
			<-release
			return nil
		}
		startTimer := f.step(func(_ context.Context, self *actor) (int, error) {
			_, err := grains.After(self, 0, hang)
			return self.activation, err
		})

		target := f.actor(f.keyOn(1))
		activation := f.mustRun(target, startTimer)
		time.Sleep(time.Second)

		// The tick is fenced when its grace period ends, which leaves the silo enough time to stop gracefully.
		start := time.Now()
		require.NoError(t, f.cluster.Stop(f.timeout(5*time.Second), 1))
		require.Less(t, time.Since(start), 5*time.Second)

		require.NotEqual(t, activation, f.mustRun(target, f.identify()))
	})
}

func TestAShutdownNamesTheMethodThatOutlastsItsDeadline(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		release := make(chan struct{})
		defer close(release)

		hang := f.step(func(context.Context, *actor) (int, error) {
			<-release
			return 0, nil
		})

		target := f.actor(f.keyOn(1))
		activation := f.mustRun(target, f.identify())
		require.NoError(t, target.RunOneWay(t.Context(), hang))
		time.Sleep(time.Second)

		start := time.Now()
		err := f.cluster.Stop(f.timeout(5*time.Second), 1)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, target.GrainID().String())
		require.Less(t, time.Since(start), 7*time.Second)

		require.NotEqual(t, activation, f.mustRun(target, f.identify()))
	})
}

func TestAMethodThatOutlastsAMoveIsFenced(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		// About a third of the grains move when this silo returns.
		require.NoError(t, f.cluster.Stop(t.Context(), 1))
		f.cluster.Settle()
		time.AfterFunc(time.Second, func() { f.cluster.Restart(1) })

		var moved atomic.Int64
		concurrently(60, func(index int) {
			target := f.actor(fmt.Sprint(index))

			saveErr := make(chan error, 1)
			saveLate := f.step(func(ctx context.Context, self *actor) (int, error) {
				time.Sleep(50 * time.Second)
				saveErr <- self.saved.Save(ctx)

				return 0, nil
			})
			assert.NoError(t, target.RunOneWay(f.timeout(time.Minute), saveLate))

			// Only a new activation can answer while the first method runs.
			time.Sleep(5 * time.Second)
			_, err := target.Run(f.timeout(40*time.Second), f.identify())

			if err == nil {
				moved.Add(1)
				assert.ErrorIs(t, <-saveErr, grains.ErrFenced)
			} else {
				assert.NoError(t, <-saveErr)
			}
		})

		require.NotZero(t, moved.Load())
	})
}

func TestACallToASiloThatPausesIsNotSentAgain(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var runs atomic.Int64
		pauseOwnSilo := f.step(func(context.Context, *actor) (int, error) {
			runs.Add(1)
			f.cluster.Pause(1)
			time.Sleep(8 * time.Second)
			f.cluster.Resume(1)

			return 0, nil
		})

		_, err := f.actor(f.keyOn(1)).Run(t.Context(), pauseOwnSilo)
		require.ErrorIs(t, err, grains.ErrUnknown)

		time.Sleep(10 * time.Second)
		require.EqualValues(t, 1, runs.Load())
	})
}

func TestAMovedGrainIsActivatedOnlyByItsNextCall(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		target := f.actor(f.keyOn(1))
		f.mustRun(target, f.deactivate())

		var ticks atomic.Int64
		tick := func(context.Context) error {
			ticks.Add(1)
			return nil
		}
		f.onActivate = func(_ context.Context, self *actor) error {
			grains.KeepAlive(self, time.Hour)
			_, err := grains.Every(self, time.Second, tick)

			return err
		}
		f.mustRun(target, f.identify())

		require.NoError(t, f.cluster.Stop(t.Context(), 1))
		ticks.Store(0)
		time.Sleep(5 * time.Second)
		require.Zero(t, ticks.Load())

		f.mustRun(target, f.identify())
		time.Sleep(1500 * time.Millisecond)
		require.EqualValues(t, 1, ticks.Load())
	})
}

func TestCallsFindTheOnlySiloThatHostsTheirKind(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.cluster.Upgrade(1, nil)
		f.cluster.Upgrade(2, nil)

		for index := range 20 {
			for _, caller := range []grains.Caller{f.cluster, f.cluster.Silo(1)} {
				f.mustRun(GetActor(caller, fmt.Sprint(index)), f.identify())

				_, err := GetWorker(caller, int64(index)).Activation(t.Context())
				require.NoError(t, err)
			}
		}
	})
}

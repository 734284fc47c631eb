package core

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/crowd"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// pressesAt is how many activations of stateless workers a silo has.
func pressesAt(c *graintest.Cluster, silo int) int {
	return c.Silo(silo).Stats().Activations["crowd.Press"]
}

func TestStatelessWorkersRunOnTheSiloThatCallsThem(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	for _, key := range []string{"a", "b", "c", "d"} { // whoever holds their slots
		_, err := crowd.GetPress(c.Silo(1), key).Squeeze(ctx)
		require.NoError(t, err)
	}

	require.Equal(t, []int{0, 4, 0}, []int{pressesAt(c, 0), pressesAt(c, 1), pressesAt(c, 2)})
}

func TestStatelessWorkersServeClientsOnAllSilos(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	require.Eventually(t, func() bool {
		_, err := crowd.GetPress(c, "a").Squeeze(ctx)
		require.NoError(t, err)
		return pressesAt(c, 0) > 0 && pressesAt(c, 1) > 0 && pressesAt(c, 2) > 0
	}, 30*time.Second, time.Millisecond)

	c.Kill(2)
	for range 50 {
		_, err := crowd.GetPress(c, "a").Squeeze(ctx)
		if !errors.Is(err, grains.ErrUnknown) { // it was on its way when the silo died
			require.NoError(t, err)
		}
	}
}

func TestStatelessWorkersScaleUpToTheirLimit(t *testing.T) {
	t.Parallel()

	entered, leave := make(chan struct{}), make(chan struct{})
	c := graintest.Start(t, 1, crowd.Grains(func(ctx context.Context) {
		entered <- struct{}{}
		<-leave
	}))

	ctx := within(t, time.Minute)
	var calls sync.WaitGroup
	for range 5 {
		calls.Go(func() {
			_, err := crowd.GetPress(c.Silo(0), "a").Squeeze(ctx)
			assert.NoError(t, err)
		})
	}

	<-entered
	<-entered
	require.Eventually(t, func() bool { return c.Silo(0).Stats().Waiting == 3 }, 10*time.Second, time.Millisecond)

	select {
	case <-entered:
		t.Fatal("a third call runs")
	default:
	}

	for range 3 {
		leave <- struct{}{}
		<-entered
	}

	close(leave)
	calls.Wait()
	require.Equal(t, 2, pressesAt(c, 0))
}

func TestIdleStatelessWorkersLeaveMemory(t *testing.T) {
	t.Parallel()

	c := graintest.StartWith(t, graintest.Config{Grains: crowd.Grains(nil), IdleAfter: 50 * time.Millisecond})
	ctx := within(t, time.Minute)
	for range 2 {
		calls, err := crowd.GetPress(c.Silo(0), "a").Squeeze(ctx)
		require.NoError(t, err)
		require.Equal(t, 1, calls, "it is a new activation")
		require.Eventually(t, func() bool { return pressesAt(c, 0) == 0 }, 10*time.Second, time.Millisecond)
	}
}

func TestAStatelessWorkerThatCallsItselfGetsAnotherActivation(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 1, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	require.NoError(t, crowd.GetPress(c.Silo(0), "a").Nest(ctx, 1))
	require.ErrorIs(t, crowd.GetPress(c.Silo(0), "a").Nest(ctx, 2), grains.ErrCycle, "there are two")
	require.NoError(t, crowd.GetPress(c.Silo(0), "a").Nest(ctx, 1))
}

func TestStatelessWorkersTakePartInAtomicBlocks(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, crowd.Grains(nil))
	ctx := within(t, time.Minute)
	undone := errors.New("undone")
	for _, from := range []grains.Caller{c, c.Silo(0)} {
		fill := func(end error) error {
			return txn.Atomic(ctx, from, func(ctx context.Context) error {
				for range 5 { // more than there are activations
					if err := crowd.GetPress(from, "a").Fill(ctx, "jam", 1); err != nil {
						return err
					}
				}

				return end
			})
		}

		before, err := crowd.GetJar(c, "jam").Level(ctx)
		require.NoError(t, err)
		require.ErrorIs(t, fill(undone), undone)
		require.NoError(t, fill(nil))
		level, err := crowd.GetJar(c, "jam").Level(ctx)
		require.NoError(t, err)
		require.Equal(t, before+5, level)
	}
}

package handover

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// These tests check that a silo still hands its data over while long work delays its slots.

var (
	replicated = variable.By[int64](variable.Set[string]("sealing.replicated"))
	single     = variable.By[int64](variable.Set[string]("sealing.single", variable.Replicas(1)))
)

type sets = variable.Family[int64, *variable.SetHandle[string]]

const keys = 100

// withLongWork runs a test on a cluster that is past the grace periods of its start. Each silo runs Jobs that take 20 seconds.
func withLongWork(t *testing.T, silos int, test func(t *testing.T, c *graintest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		kinds := Grains(func(ctx context.Context, _ string) error { return sleep(ctx, 20*time.Second) })
		kinds = append(kinds, variable.SetKindBy(replicated, wire.StringCodec[string]()), variable.SetKindBy(single, wire.StringCodec[string]()))

		c := graintest.Start(t, silos, kinds)
		c.Advance(2 * time.Minute)
		for i := range 2 * jobs {
			require.NoError(t, GetWorker(c, fmt.Sprint(i)).Work(t.Context()))
		}
		time.Sleep(2 * time.Second)

		test(t, c)
	})
}

func fill(t *testing.T, at grains.Caller, family sets) {
	for key := range int64(keys) {
		require.NoError(t, family.At(at, key).Add(t.Context(), "first"))
	}
}

func requireFilled(t *testing.T, at grains.Caller, family sets) {
	t.Helper()
	for key := range int64(keys) {
		has, err := family.At(at, key).Contains(t.Context(), "first")
		require.NoError(t, err)
		require.True(t, has, "%s/%d", family.Name, key)
	}
}

// incrementAll increments some counters, and requires their new value.
func incrementAll(t *testing.T, at grains.Caller, want int64) {
	t.Helper()
	for i := range 20 {
		got, err := GetCounter(at, fmt.Sprint(i)).Add(t.Context(), 1)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func TestLongWorkLeavesTimeToHandVariablesOver(t *testing.T) {
	withLongWork(t, 4, func(t *testing.T, c *graintest.Cluster) {
		fill(t, c.Silo(3), single)

		began := time.Now()
		stop(t, c, 3, stopTime)

		require.Greater(t, time.Since(began), stopTime/2, "the silo had no long work")

		requireFilled(t, c.Silo(0), single)
	})
}

// A handoff must not wait for a node that has crashed: https://github.com/akka/akka-core/issues/29034.
func TestADrainEndsAlthoughAReceiverCrashes(t *testing.T) {
	withLongWork(t, 5, func(t *testing.T, c *graintest.Cluster) {
		incrementAll(t, c, 1)
		fill(t, c, replicated)

		began := time.Now()
		var draining sync.WaitGroup
		draining.Go(func() { stop(t, c, 4, 0) })
		time.Sleep(20 * time.Millisecond)
		c.Kill(3)
		draining.Wait()

		require.Less(t, time.Since(began), time.Minute)
		incrementAll(t, c.Silo(0), 2)
		requireFilled(t, c.Silo(0), replicated)
	})
}

package silo_test

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// longLease tells a silo that waits for a lease to run out from one that has other work.
const longLease = 6 * time.Second

// stopTogether stops all silos at the same moment.
func stopTogether(t *testing.T, silos []*silo.Silo) {
	var stops sync.WaitGroup
	for _, s := range silos {
		stops.Go(func() { assert.NoError(t, s.Stop(t.Context())) })
	}
	stops.Wait()
}

// All silos of a cluster that are stopped at once leave at once: none waits for others that have gone before it.
func TestAllSilosStopAtOnce(t *testing.T) {
	t.Parallel()
	for range 6 {
		synctest.Test(t, func(t *testing.T) {
			network := silo.NewNetwork()
			silos := startAll(t, []string{"a:1", "b:1", "c:1"}, func(int) silo.Config { return silo.Config{Network: network, Lease: longLease} })
			began := time.Now()
			stopTogether(t, silos)
			require.Less(t, time.Since(began), longLease)
		})
	}
}

// Any two of three silos that have stopped at once serve again without the third.
func TestAMajorityServesAfterAllHaveStopped(t *testing.T) {
	t.Parallel()
	addrs := []string{"a:1", "b:1", "c:1"}
	for absent := range addrs {
		synctest.Test(t, func(t *testing.T) {
			network := silo.NewNetwork()
			memory := []*silo.Memory{silo.NewMemory(), silo.NewMemory(), silo.NewMemory()}
			config := func(i int) silo.Config { return silo.Config{Network: network, Memory: memory[i]} }
			stopTogether(t, startAll(t, addrs, config))
			memory = slices.Delete(memory, absent, absent+1)
			stopTogether(t, startAll(t, slices.Delete(slices.Clone(addrs), absent, absent+1), config))
		})
	}
}

// They stop without an error over TCP too, and need no deadline for that.
// It runs alone: tests in simulated time never wait, and would starve these silos, whose leases are in real time.
func TestAllSilosStopAtOnceOverTCP(t *testing.T) {
	rounds := 6
	if testing.Short() {
		rounds = 1
	}

	for range rounds {
		addrs := []string{porttest.Addr(t), porttest.Addr(t), porttest.Addr(t)}
		stopTogether(t, startAll(t, addrs, func(i int) silo.Config { return silo.Config{Listen: addrs[i], DataDir: t.TempDir(), Lease: longLease} }))
	}
}

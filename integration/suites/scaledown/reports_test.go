package scaledown

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Each test in this file follows a public report of a failure in another system.

// The handover of an earlier incarnation must not count for the next: https://github.com/hazelcast/hazelcast/pull/21428.
func TestASiloStopsAgainRightAfterItsRestart(t *testing.T) {
	t.Parallel()
	simulate(t, 4, func(t *testing.T, s *site) {
		const n = 100
		for round := range 3 {
			element := fmt.Sprint("round ", round)
			forKeys(t, n, func(key int64) error { return banned.At(s.Silos[3], key).Add(t.Context(), element) })
			require.NoError(t, s.terminate(3))

			for earlier := range round + 1 {
				forKeys(t, n, func(key int64) error {
					return checkHas(t.Context(), s.Silos[0], banned, key, fmt.Sprint("round ", earlier))
				})
			}
			require.NoError(t, s.Start(t.Context(), 3))
		}
	})
}

// More nodes than there are backups shut down concurrently after a removal: https://github.com/hazelcast/hazelcast/issues/5220.
func TestRemovalsOutlastTheStopOfAllTheirReplicas(t *testing.T) {
	t.Parallel()
	simulate(t, 6, func(t *testing.T, s *site) {
		const n = 100
		fill(t.Context(), t, s.Silos[5], carts, n)
		forKeys(t, n, func(key int64) error { return carts.At(s.Silos[5], key).Add(t.Context(), "removed") })
		time.Sleep(5 * time.Second)

		forKeys(t, n, func(key int64) error { return carts.At(s.Silos[5], key).Remove(t.Context(), "removed") })
		require.NoError(t, s.terminate(3, 4, 5))
		time.Sleep(5 * time.Second)

		for _, remaining := range s.Silos[:3] {
			requireFilled(t, remaining, carts, n)
			for key := range int64(n) {
				has, err := carts.At(remaining, key).Contains(t.Context(), "removed")
				require.NoError(t, err)
				require.False(t, has, "key %d", key)
			}
		}
	})
}

// Writes that a substitute has taken reach their replica just as that leaves: https://github.com/scylladb/scylladb/issues/20558.
func TestSubstitutesDeliverToASiloThatLeaves(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{0, 300 * time.Millisecond} {
		t.Run(pause.String(), func(t *testing.T) {
			simulate(t, 4, func(t *testing.T, s *site) {
				const n = 100
				s.Kill(3)
				time.Sleep(10 * time.Second)
				fill(t.Context(), t, s.Silos[0], banned, n)

				require.NoError(t, s.Start(t.Context(), 3))
				time.Sleep(pause)
				require.NoError(t, s.terminate(3))
				time.Sleep(5 * time.Second)

				requireFilled(t, s.Silos[1], banned, n)
			})
		})
	}
}

// Recent writes are lost during many handoffs: https://github.com/basho/riak_kv/issues/1754. Each key is written once here.
func TestWritesSurviveWhileSilosReplaceEachOther(t *testing.T) {
	t.Parallel()
	simulate(t, 6, func(t *testing.T, s *site) {
		require.NoError(t, s.terminate(3))

		writer := s.Silos[0]
		writes := &load{}
		defer writes.stop()
		writes.workers.Go(func() {
			for key := int64(0); !writes.stopped.Load(); key++ {
				if banned.At(writer, key).Add(t.Context(), "once") == nil {
					writes.acknowledged = append(writes.acknowledged, write{banned, key, "once"})
				}
				time.Sleep(5 * time.Millisecond)
			}
		})

		for round := range 4 {
			var stopping sync.WaitGroup
			stopping.Go(func() { assert.NoError(t, s.terminate(4-round%2)) })
			assert.NoError(t, s.Start(t.Context(), 3+round%2))
			stopping.Wait()
		}
		writes.stop()

		writes.requireAcknowledged(t, s.Silos[1])
	})
}

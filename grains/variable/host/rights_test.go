package host

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
)

// takeAtOnce has some takers on each node take n once, and returns the sum that they got.
func takeAtOnce(t *testing.T, w *world, takers int, n uint64, nodes ...int) int {
	var taken atomic.Uint64
	var all sync.WaitGroup
	for range takers {
		for _, i := range nodes {
			all.Go(func() {
				if err := seats.On(w.on(i)).Take(t.Context(), n); err != nil {
					assert.ErrorAs(t, err, new(*crdt.NoRights))
					return
				}
				taken.Add(n)
			})
		}
	}

	all.Wait()
	return int(taken.Load())
}

func addSeats(t *testing.T, w *world, node int, n uint64) {
	require.NoError(t, seats.On(w.on(node)).Add(t.Context(), n))
	w.synced()
}

func TestConcurrentTakersTakeExactlyTheTotal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		total  uint64
		takers int
		each   uint64
	}{
		"enough for all": {30, 10, 1}, "too few": {21, 10, 1}, "each wants all": {30, 1, 30},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, w *world) {
				for round := range 10 {
					addSeats(t, w, round%3, c.total-1)
					addSeats(t, w, (round+1)%3, 1)
					require.Equal(t, int(c.total), takeAtOnce(t, w, c.takers, c.each, 0, 1, 2), "round %d", round)
				}
			})
		})
	}
}

func TestEachSideOfAPartitionTakesItsOwnRights(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		addSeats(t, w, 0, 7)
		addSeats(t, w, 1, 11)
		w.partition(0)
		require.Zero(t, takeAtOnce(t, w, 1, 12, 0, 1, 2))
		require.Equal(t, 11, takeAtOnce(t, w, 10, 1, 1, 2))
		require.Equal(t, 5, takeAtOnce(t, w, 10, 5, 0))

		for i := range 3 {
			w.kill(i)
		}

		w.partition()
		w.startAll()
		require.Equal(t, 2, takeAtOnce(t, w, 10, 1, 1, 2))
	})
}

func TestRightsOnTheirWayCanBeBorrowed(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		addSeats(t, w, 0, 5)
		w.silent(true)
		require.NoError(t, seats.On(w.on(0)).Give(t.Context(), w.host(1).cfg.Actor, 5))
		require.Equal(t, 5, takeAtOnce(t, w, 1, 5, 0))
		require.Zero(t, takeAtOnce(t, w, 1, 1, 0, 1))
	})
}

func TestAFormerReplicaLendsItsRights(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		addSeats(t, w, 0, 5)
		w.keep(1, 2)
		w.synced()
		require.Equal(t, 5, takeAtOnce(t, w, 5, 1, 1, 2))
	})
}

func TestTakeFindsWhatWasJustAddedElsewhere(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		w.mu.Lock()
		w.drop = 1
		w.mu.Unlock()

		require.NoError(t, seats.On(w.on(0)).Add(t.Context(), 10))
		require.NoError(t, seats.On(w.on(1)).Take(t.Context(), 6))
		err := seats.On(w.on(2)).Take(t.Context(), 50)
		require.ErrorAs(t, err, new(*crdt.NoRights))
		require.ErrorContains(t, err, "cannot take 50: the counter holds 4")
	})
}

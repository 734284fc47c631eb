package commit

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClientsAreAMap(t *testing.T) {
	t.Parallel()

	equal := func(want map[uint64]client, got clients) {
		require.Equal(t, slices.Sorted(maps.Keys(want)), slices.Collect(got.numbers()))
		require.Equal(t, len(want), got.len())

		for n := range uint64(100) {
			c, ok := got.get(n)
			_, had := want[n]
			require.Equal(t, had, ok)
			require.Equal(t, want[n], c)
		}
	}

	rng := rand.New(rand.NewPCG(1, 2))
	var all clients
	model := map[uint64]client{}
	for range 100 {
		before := maps.Clone(model)
		cloned := all.clone()

		for range 30 {
			n := rng.Uint64N(100)
			seq := rng.Uint64N(maxSeq) >> rng.IntN(64)
			c := client{horizon: seq, highest: seq, touched: seq + 9, owner: []Owner{{}, Silos, Blocks}[rng.IntN(3)]}
			switch rng.IntN(3) {
			case 0:
				all.remove(n)
				delete(model, n)
				continue
			case 1:
				c.highest = seq + 5
				c.lowest = seq + 1
				c.firstReplySeq = seq + 2
				c.records = 3
				c.bytes = 4
			}

			all.put(n, c)
			model[n] = c
		}

		equal(model, all)
		equal(before, cloned)
	}

	for n := range model {
		all.remove(n)
	}

	require.Empty(t, all.pages)
}

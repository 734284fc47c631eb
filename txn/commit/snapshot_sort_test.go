package commit

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The order of states is part of the format of snapshots.
func TestSortedByName(t *testing.T) {
	t.Parallel()

	rng := rand.New(rand.NewPCG(1, 2))
	table := map[StateKey]int{}
	for i := range 5000 {
		key := []string{"", "a long beginning "}[rng.IntN(2)] + strconv.Itoa(rng.IntN(500))
		table[StateKey{Grain: wire.NewID([]string{"a", "ab", "b"}[rng.IntN(3)], key), State: rng.Uint32N(3)}] = i
	}

	var got []StateKey
	for k, v := range sortedByName(maps.All(table), func(k StateKey) wire.ID { return k.Grain }, StateKey.Compare) {
		require.Equal(t, table[k], v)
		got = append(got, k)
	}

	require.Equal(t, slices.SortedFunc(maps.Keys(table), StateKey.Compare), got)
}

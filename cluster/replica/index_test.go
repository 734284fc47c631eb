package replica

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// All of a silo's writers wait while an index grows: it does that in the memory that it has.
func TestAnIndexGrowsInPlace(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	x := newIndex()
	all := map[*entry]bool{}
	add := func(n int) {
		for range n {
			e := &entry{idHash: rng.Uint64()}
			all[e] = true
			x.add(e)
		}
	}

	add(10_000)
	require.LessOrEqual(t, testing.AllocsPerRun(1, x.grow), 1.0)
	add(10_000)

	lo := uint64(0)
	seen := 0
	x.walk(0, math.MaxUint64, func(last uint64, b bucket) bool {
		for _, e := range b.entries {
			require.True(t, all[e] && e.idHash >= lo && e.idHash <= last)
			seen++
		}

		lo = last + 1
		return true
	})

	require.Equal(t, len(all), seen)
}

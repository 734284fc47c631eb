package keymap

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

type value struct {
	key  string
	step int
}

func (v value) Key() string { return v.key }

func TestItBehavesLikeAGoMap(t *testing.T) {
	t.Parallel()
	for name, ignored := range map[string]uint64{"no collisions": 0, "four hashes": math.MaxUint64 - 3, "one hash": math.MaxUint64} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m, want := Map[string, value]{ignored: ignored}, map[string]value{}
			r := rand.New(rand.NewPCG(1, 2))
			for step := range 1000 {
				key := strconv.Itoa(r.IntN(10))
				require.Equal(t, want[key], m.Get(key), "step %d", step)
				if r.IntN(2) == 0 {
					m.Delete(key)
					delete(want, key)
				} else {
					m.Put(value{key, step})
					want[key] = value{key, step}
				}
				require.Equal(t, len(want), m.Len(), "step %d", step)
				require.ElementsMatch(t, slices.Collect(maps.Values(want)), slices.Collect(m.Values()), "step %d", step)
			}
		})
	}
}

package keymap

import (
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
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

			m := Map[string, value]{ignoredBits: ignored}
			want := map[string]value{}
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

func TestItShrinksAndKeepsWhatIsLeft(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return int64(s.HeapAlloc)
	}

	const n, left = 50_000, 100
	var m Map[string, value]
	empty := heap()

	for i := range n {
		m.Put(value{strconv.Itoa(i), i})
	}

	full := heap()
	for i := left; i < n; i++ {
		m.Delete(strconv.Itoa(i))
	}

	require.Less(t, heap()-empty, (full-empty)/10)
	require.Equal(t, left, m.Len())

	for i := range left {
		require.Equal(t, value{strconv.Itoa(i), i}, m.Get(strconv.Itoa(i)))
	}
}

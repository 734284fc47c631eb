package host

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A compactMap is a sorted map.
func TestShelf(t *testing.T) {
	t.Parallel()

	rng := rand.New(rand.NewPCG(1, 2))
	var s compactMap
	want := map[string]string{}
	for i := range 20_000 {
		name := fmt.Sprint(rng.IntN(1500))
		if i%4000 < 1500 { // it grows and shrinks
			s.drop(name)
			delete(want, name)
		} else {
			value := strings.Repeat("x", rng.IntN(60)*rng.IntN(60))
			s.put(name, []byte(value))
			want[name] = value
		}

		name = fmt.Sprint(rng.IntN(1500))
		value, ok := s.get(name)
		has, known := want[name]
		require.Equal(t, known, ok)
		require.Equal(t, has, string(value))

		if i%500 == 0 {
			var names []string
			s.each(name, func(n, v []byte) bool {
				require.Equal(t, want[string(n)], string(v))
				names = append(names, string(n))
				return true
			})

			rest := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(n string) bool { return n < name })
			require.Equal(t, len(rest), len(names))
			require.True(t, slices.Equal(rest, names))
		}
	}

	for name := range want {
		s.drop(name)
	}

	require.Empty(t, s.pages)
}

func TestAShelfIsSmall(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // pools keep what other tests have left for one collection more
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}

	const n = 100_000
	before := heap()
	var s compactMap
	for i := range n {
		s.put(fmt.Sprintf("%08d", i*7919%n), make([]byte, 30))
	}

	each := (heap() - before) / n
	runtime.KeepAlive(s)
	require.Less(t, each, int64(60), "bytes for 40 of names and values")
}

package actor

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// Many keys share few slots.
func TestTablesAreMaps(t *testing.T) {
	t.Parallel()

	var all table[callKey, int]
	want := map[callKey]*int{}
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 5000 {
		k := callKey{id: r.Uint64N(3) + r.Uint64N(3)*shards*shardSlots, incarnation: r.Uint64N(2)}
		s := all.lock(k.id)
		require.True(t, want[k] == s.get(k.id, k), i)

		if want[k] == nil && r.IntN(4) > 0 {
			want[k] = &i
			s.put(k.id, k, &i)
		} else {
			delete(want, k)
			s.delete(k.id, k)
		}
		s.Unlock()

		if i%50 == 0 {
			seen := 0
			had := len(want)

			all.deleteIf(func(k callKey, v *int) bool {
				require.Same(t, want[k], v)
				seen++
				if k.incarnation == 0 {
					delete(want, k)
				}

				return k.incarnation == 0
			})

			require.Equal(t, had, seen)
			all.shrink()
		}
	}
}

package gateway

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestEachVariableListsItsHolds(t *testing.T) {
	t.Parallel()

	r := rand.New(rand.NewPCG(1, 15))
	ids := []wire.ID{wire.NewID("a", "1"), wire.NewID("a", "2"), wire.NewID("b", "1")}
	var holds []*hold
	for i := range 12 {
		holds = append(holds, &hold{id: ids[i%len(ids)]})
	}

	var x holdsByVariable
	want := map[wire.ID][]*hold{}
	for step := range 2000 {
		h := holds[r.IntN(len(holds))]
		if at := slices.Index(want[h.id], h); at < 0 {
			x.add(h)
			want[h.id] = slices.Insert(want[h.id], 0, h)
		} else {
			x.remove(h)
			want[h.id] = slices.Delete(want[h.id], at, at+1)
		}

		for _, id := range ids {
			var got []*hold
			for one := x.first.Get(id); one != nil && len(got) <= len(holds); one = one.next {
				got = append(got, one)
			}
			require.True(t, slices.Equal(want[id], got), "step %d, variable %v", step, id)
		}
	}
}

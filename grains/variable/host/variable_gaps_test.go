package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	declare "github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

type (
	words   = crdt.Set[string]
	twoSets = crdt.Pair[*words, *crdt.GMap[string, *words]]
)

var (
	twoSetsCodec = crdt.PairCodec(crdt.SetCodec(text), crdt.GMapCodec(text, crdt.SetCodec(text)))
	pairs        = declare.By[string](declare.Of[*twoSets]("test.Pairs"))
)

// The state of a composition takes what is in it, however many changes there were, also after a restart.
func TestGapsOfPartsAreClosed(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 2, 1)
	h := w.startAll()[0]
	id := wire.NewID("test.Pairs", "x")
	state := func(h *Host) (p *twoSets) {
		require.NoError(t, h.Read(t.Context(), id, func(o wire.Object) {
			var err error
			p, err = twoSetsCodec.Decode(o.State())
			require.NoError(t, err)
		}))

		return p
	}

	change := func(f func(p *twoSets, as *crdt.Minter) *twoSets) {
		require.NoError(t, h.Mutate(t.Context(), id, twoSetsCodec.Append(nil, f(state(h), crdt.NewDraft()))))
	}
	largest := 0
	for i := range 3000 {
		change(func(p *twoSets, as *crdt.Minter) *twoSets {
			return p.ChangeFirst(func(s *words) *words { return s.Add(as, "x") })
		})

		change(func(p *twoSets, as *crdt.Minter) *twoSets {
			return p.ChangeSecond(func(m *crdt.GMap[string, *words]) *crdt.GMap[string, *words] {
				return m.Update([]string{"a", "b"}[i%2], func(s *words) *words { return s.Add(as, "x") })
			})
		})

		if i%100 == 0 {
			largest = max(largest, len(twoSetsCodec.Append(nil, state(h))))
		}

		if i == 1500 {
			w.close(0)
			h = w.start(0)
		}
	}

	require.Less(t, largest, 700, "bytes of three elements")
	w.synced()
	w.equal("test.Pairs")
	require.Equal(t, 3, state(w.host(1)).Size())
}

package host

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// looked counts how often states are looked at.
type looked struct {
	wire.Lattice
	hashed, shown atomic.Int64
}

func (l *looked) New() wire.Object { return &lookedObject{l.Lattice.New(), l} }

type lookedObject struct {
	wire.Object
	of *looked
}

func (o *lookedObject) Hash() uint64 {
	o.of.hashed.Add(1)
	return o.Object.Hash()
}
func (o *lookedObject) Empty() bool {
	o.of.shown.Add(1)
	return o.Object.Empty()
}

// However many pages a list has, each variable is looked at about once, and hashed when it has changed.
func TestAListLooksAtEachVariableOnce(t *testing.T) {
	t.Parallel()

	const n = 3000
	w := newWorld(t, 1, 1)
	w.limit = 4 * messageOverhead
	lattice := &looked{Lattice: kinds()[count.Name].Variable().Lattice}
	w.kinds = kinds()
	w.kinds[count.Name] = wire.NewVariable(count.Name, wire.VariableKind{Lattice: lattice, Family: true})
	h := w.startAll()[0]
	stored(t, n, h)

	want := make([]string, n)
	for i := range want {
		want[i] = fmt.Sprintf("key %06d", i)
	}

	lattice.hashed.Store(0)
	c := NewClient(w.views, kinds(), wires{w, -1, 0}, 0)
	for range 2 {
		lattice.shown.Store(0)
		before := w.requests[0]
		keys, err := c.Keys(t.Context(), count.Name)
		require.NoError(t, err)
		require.Equal(t, want, keys)

		pages := w.requests[0] - before
		require.Greater(t, pages, 5)
		require.Less(t, lattice.shown.Load(), int64(n+pages), "the first of each page was looked at for the page before")

		hashes, err := c.RemoteHashes(t.Context(), h.cfg.Self, count.Name)
		require.NoError(t, err)
		require.Len(t, hashes, n)
		require.LessOrEqual(t, lattice.hashed.Load(), int64(n))
	}

	require.NoError(t, h.Mutate(t.Context(), wire.NewID(count.Name, "key 000007x"), plus(1)))
	require.NoError(t, h.Mutate(t.Context(), wire.NewID(count.Name, want[9]), plus(-1)))
	keys, err := c.Keys(t.Context(), count.Name)
	require.NoError(t, err)
	require.Equal(t, slices.Insert(slices.Delete(want, 9, 10), 8, "key 000007x"), keys)
}

// A list whose silo is started again after the first page goes on.
func TestAListGoesOnAtARestartedSilo(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	h := w.startAll()[0]
	stored(t, 3, h)
	next, err := h.serve(t.Context(), "", request{op: opKeys, kind: count.Name, key: "key 000000", resumed: true})
	require.NoError(t, err)
	require.Equal(t, page(nil).with(item{key: "key 000001"}).with(item{key: "key 000002"}), next.items)
}

func TestSortedByKey(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"", "customer/0000"} {
		rng := rand.New(rand.NewPCG(1, uint64(len(prefix))))
		var keys []string
		var all []*variable
		for range 5000 {
			b := make([]byte, rng.IntN(12))
			for i := range b {
				b[i] = byte(rng.IntN(3)) // also keys that are equal but for zero bytes at their end
			}

			keys = append(keys, prefix+string(b))
			all = append(all, &variable{id: wire.NewID("k", keys[len(keys)-1])})
		}

		slices.Sort(keys)
		var got []string
		for _, v := range sortedByKey(all) {
			got = append(got, v.id.Key())
		}

		require.Equal(t, keys, got)
	}
}

func TestMerged(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{{"", "", ""}, {"ace", "", "ace"}, {"", "ace", "ace"}, {"ace", "bcdf", "abcdef"}, {"b", "a", "ab"}} {
		got := mergeSorted(strings.Split(c[0], ""), strings.Split(c[1], ""), strings.Compare)
		require.Equal(t, c[2], strings.Join(got, ""))
	}
}

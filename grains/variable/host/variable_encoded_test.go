package host

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAPackedVariableEqualsADecodedOne(t *testing.T) {
	t.Parallel()
	l, id := kinds()[count.Name].Variable().Lattice, wire.NewID(count.Name, "a")
	for name, fetches := range map[string][]bool{
		"fetched":               {true},
		"fetched twice":         {true, true},
		"fetched, then written": {true, false},
		"written, then fetched": {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			v := newVariable(id, l)
			want := l.New()
			for i, fetch := range fetches {
				delta, _, err := l.Effect(crdt.Actor(7+i), nil, plus(1))
				require.NoError(t, err)
				e := &entry{delta: delta}
				if fetch {
					e, err = fetchedEntry(l, delta)
					require.NoError(t, err)
				}

				e.variable = v
				novelty, err := e.join()
				require.NoError(t, err)
				wanted, err := want.Join(delta)
				require.NoError(t, err)
				require.Equal(t, wanted, novelty)
			}

			whole, err := v.Since(nil)
			require.NoError(t, err)
			require.Equal(t, want.State(), whole)
			require.Equal(t, want.State(), v.State())
			require.Equal(t, want.Hash(), v.Hash())
			require.False(t, v.empty())
			require.Equal(t, len(fetches) == 1, v.decoded == nil, "comparisons and lists do not decode it")

			v.use(func(o wire.Object) { require.Equal(t, want.State(), o.State()) })
		})
	}
}

func TestAFetchedDeltaMustDecode(t *testing.T) {
	t.Parallel()
	_, err := fetchedEntry(kinds()[count.Name].Variable().Lattice, []byte{0xff})
	require.ErrorAs(t, err, new(*crdt.DecodeError))
}

func TestFetchedVariablesRestRiseAndSurviveACrash(t *testing.T) {
	t.Parallel()

	faults.Need(t)
	w := newWorld(t, 2, 1)
	w.hooks.unloadImmediately = true
	hosts := w.startAll()
	w.keep(0)
	const kind = "test.Bags"
	small := wire.NewID(kind, "small")
	large := wire.NewID(kind, "large")
	emptied := wire.NewID(kind, "emptied")
	long := strings.Repeat("x", maxEncodedBytes)
	for id, element := range map[wire.ID]string{small: "a", large: long, emptied: "b"} {
		require.NoError(t, hosts[0].Mutate(t.Context(), id, add(element)))
	}

	require.NoError(t, hosts[0].Mutate(t.Context(), emptied, remove("b")))
	w.keep(0, 1)
	w.synced()
	w.eventually("the emptied one rests", func() bool {
		n, _ := countUnloaded(hosts[1], kind)
		return n == 1
	})

	require.Subset(t, slices.Collect(hosts[1].table.ids), []wire.ID{small, large, emptied})
	require.Equal(t, []string{"large", "small"}, hosts[1].lister.keysHere(kind))
	require.NoError(t, hosts[1].Mutate(t.Context(), emptied, add("c")))

	w.close(0)
	w.crash(1, 0)
	again := w.start(1)
	for id, want := range map[wire.ID]string{small: "a", large: long, emptied: "c"} {
		require.Equal(t, want, of(t, again, id))
	}
}

func TestAnIdleVariableIsPackedAgain(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 1, 1)
	h := w.startAll()[0]
	small := wire.NewID("test.Bags", "small")
	large := wire.NewID("test.Bags", "large")
	require.NoError(t, h.Mutate(t.Context(), small, add("a")))
	require.NoError(t, h.Mutate(t.Context(), large, add(strings.Repeat("x", maxEncodedBytes))))

	isEncoded := func(id wire.ID) bool {
		h.table.encodeIdle(0)
		v := h.table.peek(id)
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.encodedBytes != nil && v.decoded == nil
	}

	v := h.table.peek(small)
	hash := v.Hash()
	state := v.State()
	digest := v.Digest()
	require.True(t, isEncoded(small))
	require.False(t, isEncoded(large))

	require.Equal(t, hash, v.Hash())
	require.Equal(t, digest, v.Digest())
	require.Equal(t, []string{"large", "small"}, h.lister.keysHere("test.Bags"))

	chunks, err := v.Pieces(nil, chunkBytes)
	require.NoError(t, err)
	require.Equal(t, [][]byte{state}, slices.Collect(chunks))

	novelty, err := v.Join(state)
	require.NoError(t, err)
	require.Empty(t, novelty)

	_, err = v.Join([]byte{0xff})
	require.Error(t, err)
	require.True(t, isEncoded(small), "nothing of that has changed it")

	require.NoError(t, h.Mutate(t.Context(), small, add("b")))
	require.True(t, isEncoded(small))
	require.NotEqual(t, hash, v.Hash())
	require.NoError(t, h.Mutate(t.Context(), small, remove("a")))
	require.Equal(t, "b", of(t, h, small))
}

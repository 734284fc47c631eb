package host

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAListingHasTheAskersShareOfAllKinds(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 4, 1)
	w.limit = 4 << 10
	hosts := w.startAll()

	var all []wire.ID
	for i := range 600 {
		all = append(all, wire.NewID("test.Bags", fmt.Sprint(i)), wire.NewID("test.Lone", fmt.Sprint(i)))
	}
	all = append(all, wire.NewID("test.Bag", ""))
	for _, id := range all {
		require.NoError(t, hosts[1].Mutate(t.Context(), id, add("a")))
	}
	w.synced()

	asker, other := w.nodes[0].id, w.nodes[1].id
	stored := slices.DeleteFunc(all, func(id wire.ID) bool { return hosts[1].table.hash(id) == 0 })
	share := slices.DeleteFunc(slices.Clone(stored), func(id wire.ID) bool {
		return !isReplica(w.views.Current(), w.kinds[id.Kind()].Variable(), id, asker)
	})
	require.Less(t, len(share), len(stored)/2)

	list := func(to *view.Table) (listed []wire.ID) {
		change := &placementChange{from: &view.Table{}, to: to}
		err := hosts[0].catchUp.listHashes(t.Context(), change, other, func(_ *wire.VariableKind, id wire.ID, hash uint64) {
			require.Equal(t, hosts[1].table.hash(id), hash)
			listed = append(listed, id)
		})
		require.NoError(t, err)
		return listed
	}
	require.ElementsMatch(t, share, list(w.views.Current()))
	require.ElementsMatch(t, stored, list(&view.Table{}), "the silo does not know the keepers of that view")

	w.old(1)
	w.refuse(func(r request) bool { return r.op == opReplicaHashes })
	require.ElementsMatch(t, stored, list(w.views.Current()), "an earlier release is asked as before")
}

func TestAPageOfSharedHashesMustBeInOrder(t *testing.T) {
	t.Parallel()
	r := request{items: []item{{key: "a"}, {key: "b"}}, key: "5", resumed: true}

	for name, c := range map[string]struct {
		items []item
		valid bool
	}{
		"the next kind begins again": {[]item{{key: "6", digest: []byte("a")}, {key: "1", digest: []byte("b")}}, true},
		"no item":                    {nil, false},
		"the same key again":         {[]item{{key: "5", digest: []byte("a")}}, false},
		"an unknown kind":            {[]item{{key: "6", digest: []byte("c")}}, false},
		"an earlier kind":            {[]item{{key: "1", digest: []byte("b")}, {key: "6", digest: []byte("a")}}, false},
	} {
		answer := reply{more: true}
		for _, i := range c.items {
			answer.items = answer.items.with(i)
		}

		_, err := readReplicaHashesPage(r, answer, func(string, item) {})
		require.Equal(t, c.valid, err == nil, name)
	}
}

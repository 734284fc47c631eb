package host

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The view goes straight from listing a silo as active to not listing it, as after a snapshot of the membership log.
func TestNothingIsKeptForAForgottenStore(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, 1)
	hosts := w.startAll()
	h := hosts[0]
	gone := w.nodes[1].id

	require.NoError(t, hosts[1].Mutate(t.Context(), wire.NewID("test.Bag", ""), add("a")))
	require.NoError(t, hosts[1].Follow("test.Lone"))
	h.sessions.onConfirmStamps(gone, request{incarnation: 1, after: 1})
	w.eventually("the other silo is known", func() bool { return len(h.Seen().Writes) == 1 && len(h.placement.Load().peerFollows) == 1 })

	w.close(1)
	v := w.views.Current()
	w.views.Set(view.Frozen(v.Number+2, nil, v.Members[0]))
	h.sessions.onConfirmStamps(w.nodes[0].id, request{incarnation: 1, after: 1})

	require.Empty(t, h.Lags())
	require.Empty(t, h.Seen().Writes)
	require.Empty(t, h.placement.Load().peerFollows)
	require.False(t, h.sessions.ranConcurrently(wire.Stamp{Silo: uint64(nodeOf(gone)), Run: 1}))
}

func TestOnlyKeepersHasTheSameReplicas(t *testing.T) {
	t.Parallel()
	for _, zones := range [][]string{{"", "", "", "", ""}, {"a", "a", "a", "b", "c"}, {"a", "", "", "b", "b"}} {
		members := []view.Member{{Run: view.Run{ID: "dead"}, State: view.Dead}}
		for i, zone := range zones {
			members = append(members, view.Member{Run: view.Run{ID: view.SiloID(fmt.Sprint(i))}, Versions: []view.Pair{view.ZoneVersion(zone, "")}})
		}
		whole := view.Frozen(7, []string{"grain"}, members...)
		reduced := onlyStorageSilos(whole)

		require.Equal(t, whole.Number, reduced.Number)
		require.Zero(t, reduced.Pools())
		for key := range 100 {
			id := wire.NewID("test.Bags", fmt.Sprint(key))
			require.True(t, slices.EqualFunc(whole.Replicas(id, 3), reduced.Replicas(id, 3), func(a, b view.Member) bool { return a.ID == b.ID }))
		}
	}
}

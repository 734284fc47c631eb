package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestGatherBringsWhatNoNotificationHas(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 5, 1)
	hosts := w.startAll()
	id, old, stays := w.displaced()
	require.NoError(t, hosts[stays].Mutate(t.Context(), id, add("a")))
	w.synced()
	w.mu.Lock()
	w.drop = 1
	w.mu.Unlock()
	require.NoError(t, hosts[stays].Mutate(t.Context(), id, add("b")))

	require.Zero(t, hosts[old].Gather(t.Context(), id.Kind(), func(wire.ID) bool { return true }))
	require.Equal(t, "a b", of(t, hosts[old], id))
}

// Its new replica lacks the variable, and the other one too.
func TestKeysAreListedUntilTheyAreHandedOver(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 5, 1)
	hosts := w.startAll()
	id, old, _ := w.displaced()
	w.eventually("nothing is to be handed over", func() bool {
		v := hosts[old].handover.handedOver.Load()
		return v != nil && len(v.Keepers()) == 4
	})
	w.synced()
	w.partition(old)
	require.NoError(t, hosts[old].Mutate(t.Context(), id, add("a")))
	w.keep(0, 1, 2, 3, 4)
	w.eventually("it has the view", func() bool { return len(hosts[old].placement.Load().view.Keepers()) == 5 })
	require.Equal(t, []string{id.Key()}, hosts[old].lister.keysHere(id.Kind()))

	w.partition()
	w.eventually("it is handed over", func() bool { return len(hosts[old].lister.keysHere(id.Kind())) == 0 })
}

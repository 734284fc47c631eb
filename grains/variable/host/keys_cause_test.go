package host

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A voter stays a replica while it is down. Other callers list the keys without it.
func TestWorkListsNoKeysWhileAllReplicasOfOneMayBeDown(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Lone", "k")
		time.Sleep(2 * replacedViewTTL)
		w.commitAdd("a", id)
		time.Sleep(time.Second)

		nodes := w.nodesInOrder(id)
		replica, lister := nodes[0], w.host(nodes[2])
		setState := func(state view.State) {
			v := w.views.Current()
			silos := slices.Clone(v.Members)
			silos[replica].State = state
			silos[replica].Voter = true
			w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		}
		setState(view.Dead)

		_, err := lister.Keys(t.Context(), id.Kind())
		require.NoError(t, err)

		lister.SetLeaderPosition(func(context.Context) (uint64, error) { return 1, nil })
		work := wire.WithCause(t.Context(), 1)
		_, err = lister.Keys(work, id.Kind())
		require.ErrorIs(t, err, wire.ErrNotExecuted)

		time.AfterFunc(time.Second, func() { setState(view.Active) })
		keys, err := lister.Keys(work, id.Kind())
		require.NoError(t, err, "the work waits for the replica")
		require.Equal(t, []string{"k"}, keys)
	})
}

// The new replica has applied the commit's entry, but has left its delta out.
func TestWorkListsNoKeysWhileAllEarlierReplicasOfOneMayBeDown(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Lone", "k")
		time.Sleep(2 * replacedViewTTL)
		w.commitAdd("a", id)
		time.Sleep(time.Second)

		nodes := w.nodesInOrder(id)
		replica, lister := nodes[0], w.host(nodes[2])
		setState := func(state view.State) {
			v := w.views.Current()
			silos := slices.Clone(v.Members)
			silos[replica].State = state
			silos[replica].Voter = false
			w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		}
		setState(view.Dead)
		time.Sleep(5 * time.Second)

		lister.SetLeaderPosition(func(context.Context) (uint64, error) { return 1, nil })
		work := wire.WithCause(t.Context(), 1)
		_, err := lister.Keys(work, id.Kind())
		require.ErrorIs(t, err, wire.ErrNotExecuted)

		_, err = lister.Keys(work, theBag.Kind())
		require.NoError(t, err, "one silo cannot have been all three replicas")

		time.AfterFunc(time.Second, func() { setState(view.Active) })
		keys, err := lister.Keys(work, id.Kind())
		require.NoError(t, err, "the work waits for the earlier replica")
		require.Equal(t, []string{"k"}, keys)
	})
}

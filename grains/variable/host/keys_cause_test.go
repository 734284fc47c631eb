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

// The lister counts the lagging silo as a replica of every key. In its own view, that silo is no replica of this one.
func TestWorkListsNoKeysFromASiloWithOtherReplicasInItsView(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Bags", "k")
		nodes := w.nodesInOrder(id)
		lister, laggingViews := w.host(nodes[1]), w.ownViews(nodes[2])
		w.setState(nodes[2], view.Active, false) // A silo keeps all deltas until a view has its new incarnation.
		laggingViews.Set(w.views.Current())
		time.Sleep(2 * replacedViewTTL)

		for _, node := range nodes {
			w.host(node).ApplyMark(w.views.Current().Number)
		}

		w.commitAdd("a", id)
		time.Sleep(time.Second)
		require.Empty(t, w.host(nodes[2]).Hashes(id.Kind()))

		w.setState(nodes[0], view.Dead, false)
		time.Sleep(time.Second)

		lister.SetLeaderPosition(func(context.Context) (uint64, error) { return 1, nil })
		work := wire.WithCause(t.Context(), 1)
		keys, err := lister.Keys(work, id.Kind())
		require.ErrorIs(t, err, wire.ErrNotExecuted, "the keys are %q", keys)

		laggingViews.Set(w.views.Current())
		time.Sleep(5 * time.Second)
		keys, err = lister.Keys(work, id.Kind())
		require.NoError(t, err)
		require.Equal(t, []string{id.Key()}, keys)
	})
}

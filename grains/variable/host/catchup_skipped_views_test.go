package host

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A host that is closed skips the views that are made meanwhile, as a silo does that restores a snapshot of the membership.

// rankedVariable returns a variable with one replica, for which the nodes rank in the given order.
func (w *world) rankedVariable(order ...int) wire.ID {
	for key := 0; ; key++ {
		id := wire.NewID("test.Lone", fmt.Sprint(key))
		ranked := w.views.Current().Replicas(id, wire.Everywhere)

		if slices.EqualFunc(ranked, order, func(m view.Member, node int) bool { return m.ID == w.nodes[node].id }) {
			return id
		}
	}
}

// setState publishes a view in which one node has another state.
func (w *world) setState(node int, state view.State, votes bool) {
	current := w.views.Current()
	members := slices.Clone(current.Members)

	members[node].State = state
	members[node].Voter = votes
	members[node].Since = current.Number + 1
	members[node].Incarnation = w.nodes[node].incarnation

	w.views.Set(view.Frozen(current.Number+1, nil, members...))
}

// leaveWhileSuccessorIsDown has node 1 take a write, and leave while node 2, which ranks next, is a dead voter. Node 0 gets the write.
func (w *world) leaveWhileSuccessorIsDown(t *testing.T, id wire.ID) {
	w.serves(w.host(1), id, "")
	require.NoError(t, w.host(1).Mutate(t.Context(), id, add("a")))
	require.NoError(t, w.host(0).catchUp.fetch(t.Context(), w.nodes[1].id, &fetchBatch{kind: id.Kind(), ids: []wire.ID{id}}))
	require.NoError(t, w.host(0).queue.awaitDurable(t.Context()))

	w.close(1)
	w.setState(1, view.Dead, false)
}

// requireRefusedUntilHealed requires that a host does not serve a variable without node 0, which is cut off and has the write.
func (w *world) requireRefusedUntilHealed(t *testing.T, h *Host, id wire.ID) {
	for range 10 {
		refused(t, h, id)
		time.Sleep(storageSiloTimeout / 20)
	}

	w.partition()
	w.serves(h, id, "a")
}

func TestAnEarlierReplicaThatSkippedItsViewsDoesNotCount(t *testing.T) {
	t.Parallel()

	simulate(t, 4, func(t *testing.T, w *world) {
		id := w.rankedVariable(3, 1, 2, 0)
		w.silent(true)
		w.setState(3, view.Joining, false)
		w.close(2)
		w.setState(2, view.Dead, true)
		w.leaveWhileSuccessorIsDown(t, id)

		w.partition(0)
		w.setState(3, view.Active, false)
		w.reopen(2)
		w.setState(2, view.Joining, true)

		w.requireRefusedUntilHealed(t, w.host(3), id)
	})
}

func TestAReplicaCatchesUpIfASiloCameAndWentInSkippedViews(t *testing.T) {
	t.Parallel()

	simulate(t, 3, func(t *testing.T, w *world) {
		id := w.rankedVariable(1, 2, 0)
		w.silent(true)
		w.setState(1, view.Joining, false)
		w.serves(w.host(2), id, "")
		time.Sleep(time.Second) // node 2 stores the storage silos

		w.close(2)
		w.setState(2, view.Dead, true)
		w.setState(1, view.Active, false)
		w.leaveWhileSuccessorIsDown(t, id)

		w.partition(0)
		w.requireRefusedUntilHealed(t, w.start(2), id)
	})
}

// The wait for the other storage silos has a time limit. The wait for the earlier replicas has none.
func TestANewReplicaThatSkippedViewsStillWaitsForTheEarlierReplicas(t *testing.T) {
	t.Parallel()

	simulate(t, 3, func(t *testing.T, w *world) {
		id := w.rankedVariable(2, 0, 1)
		w.silent(true)
		w.setState(2, view.Joining, false)
		w.setState(1, view.Joining, false)
		w.serves(w.host(0), id, "")
		require.NoError(t, w.host(0).Mutate(t.Context(), id, add("a")))
		time.Sleep(time.Second) // node 2 stores the storage silos

		w.close(2)
		w.partition(0)
		w.setState(1, view.Dead, false)
		w.setState(2, view.Active, false)
		returned := w.reopen(2)

		refused(t, returned, id)
		time.Sleep(2 * storageSiloTimeout)
		w.requireRefusedUntilHealed(t, returned, id)
	})
}

package host

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func newInterests(t *testing.T, h *Host) *Interests {
	in := h.Interests(func(wire.ID, []byte) {}, func(wire.ID) {})
	in.OnPrefixes(func(wire.ID) {}, func() {})
	t.Cleanup(in.Close)
	return in
}

func validatedContext(t *testing.T) context.Context {
	return wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Validated = true })
}

// The new replica has applied the commit's entry, but has omitted its delta. A device that received its state would show the rest
// of the group without this variable's part.
func TestAValidatedInterestIsRefusedWhileAllEarlierReplicasAreDown(t *testing.T) {
	t.Parallel()

	for name, gatewayRank := range map[string]int{"on the new replica": 1, "on another silo": 2} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 3, func(t *testing.T, w *world) {
				id, prefix := wire.NewID("test.Lone", "k"), wire.NewID("test.Lone", "")
				time.Sleep(2 * replacedViewTTL)
				w.commitAdd("a", id)
				time.Sleep(time.Second)

				nodes := w.nodesInOrder(id)
				in := newInterests(t, w.host(nodes[gatewayRank]))
				setState := func(state view.State) {
					v := w.views.Current()
					silos := slices.Clone(v.Members)
					silos[nodes[0]].State = state
					silos[nodes[0]].Voter = false
					w.views.Set(view.Frozen(v.Number+1, nil, silos...))
					time.Sleep(5 * time.Second)
				}
				setState(view.Dead)

				chunks, err := in.Lacks(validatedContext(t), Comparison{Variable: id, After: 1})
				require.ErrorIs(t, err, wire.ErrNotExecuted, "%d chunks", len(chunks))
				require.ErrorContains(t, err, "start the silos that are down")

				keys, err := in.KeysUnder(validatedContext(t), prefix, 10, 1, false)
				require.ErrorIs(t, err, wire.ErrNotExecuted, "the keys are %q", keys)

				_, err = in.Lacks(t.Context(), Comparison{Variable: id, After: 1})
				require.NoError(t, err, "a cluster without groups stays available")

				_, err = in.KeysUnder(t.Context(), prefix, 10, 1, false)
				require.NoError(t, err, "a cluster without groups stays available")

				_, err = in.KeysUnder(validatedContext(t), wire.NewID(theBag.Kind(), ""), 10, 1, false)
				require.NoError(t, err, "one silo cannot have been all three replicas")

				setState(view.Active)
				chunks, err = in.Lacks(validatedContext(t), Comparison{Variable: id, After: 1})
				require.NoError(t, err)
				require.NotEmpty(t, chunks)

				keys, err = in.KeysUnder(validatedContext(t), prefix, 10, 1, false)
				require.NoError(t, err)
				require.Equal(t, []string{id.Key()}, keys)
			})
		})
	}
}

// The gateway's silo is the only one with the view in which the replica is down.
func TestAValidatedPrefixIsNotListedByASiloWithOtherReplicasInItsView(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id, prefix := wire.NewID("test.Lone", "k"), wire.NewID("test.Lone", "")
		nodes := w.nodesInOrder(id)
		in, laggingViews := newInterests(t, w.host(nodes[2])), w.ownViews(nodes[1])
		w.setState(nodes[1], view.Active, false) // A silo keeps all deltas until a view has its new incarnation.
		laggingViews.Set(w.views.Current())
		time.Sleep(2 * replacedViewTTL)

		w.commitAdd("a", id)
		time.Sleep(time.Second)
		w.setState(nodes[0], view.Dead, false)
		time.Sleep(time.Second)

		keys, err := in.KeysUnder(validatedContext(t), prefix, 10, 1, false)
		require.ErrorIs(t, err, wire.ErrNotExecuted, "the keys are %q", keys)
	})
}

// Catching up takes long if there is much data. Here it never finishes.
func TestAValidatedPrefixIsListedWhileNewReplicasCatchUp(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		silos  int
		change func(w *world)
	}{
		"two silos have joined":              {7, func(w *world) { w.keep(0, 1, 2, 3, 4, 5, 6) }},
		"one has joined, and one is joining": {7, func(w *world) { w.keep(0, 1, 2, 3, 4, 5) }},
		"a silo without a vote is down":      {5, func(w *world) { w.setState(4, view.Dead, false) }},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, c.silos, func(t *testing.T, w *world) {
				w.keep(0, 1, 2, 3, 4)
				time.Sleep(2 * replacedViewTTL)

				var want []string
				for key := range 10 {
					want = append(want, fmt.Sprint(key))
					w.commitAdd("a", wire.NewID("test.Bags", want[key]))
				}
				time.Sleep(time.Second)

				w.refuse(func(r request) bool { return r.op == opReplicaHashes })
				c.change(w)
				time.Sleep(time.Second)

				keys, err := newInterests(t, w.host(0)).KeysUnder(validatedContext(t), wire.NewID("test.Bags", ""), 10, 1, false)
				require.NoError(t, err)
				require.Equal(t, want, keys)
			})
		})
	}
}

// A silo without a directory is a new store at each start.
func TestAValidatedPrefixIsListedAfterSilosHaveJoinedAndDiedInTurn(t *testing.T) {
	t.Parallel()
	simulate(t, 6, func(t *testing.T, w *world) {
		setMembers := func(states ...view.State) {
			v := w.views.Current()
			members := make([]view.Member, len(states))
			for i, state := range states {
				members[i] = view.Member{Run: view.Run{ID: w.nodes[i].id, Incarnation: w.nodes[i].incarnation}, State: state}
			}

			w.views.Set(view.Frozen(v.Number+1, nil, members...))
			time.Sleep(2 * replacedViewTTL)
		}
		const up, down = view.Active, view.Dead

		setMembers(up, up, up)
		w.commitAdd("a", theBag)

		w.refuse(func(r request) bool { return r.op == opReplicaHashes }) // Each silo dies before the collectors have finished.
		setMembers(up, up, up, up)
		setMembers(up, up, up, down, up)
		setMembers(up, up, up, down, down, up)
		setMembers(up, up, up, down, down, down)

		keys, err := newInterests(t, w.host(0)).KeysUnder(validatedContext(t), wire.NewID(theBag.Kind(), ""), 10, 1, false)
		require.NoError(t, err)
		require.Equal(t, []string{theBag.Key()}, keys)
	})
}

func TestAValidatedPrefixOmitsTheStaleCopyOfAFormerReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 5, func(t *testing.T, w *world) {
		id, old, _ := w.displaced()
		bag := bags.At(w.client(), id.Key())
		require.NoError(t, bag.Add(t.Context(), "a"))
		time.Sleep(time.Second)

		w.keep(0, 1, 2, 3, 4)
		time.Sleep(2 * replacedViewTTL)
		require.NoError(t, bag.Remove(t.Context(), "a"))
		time.Sleep(time.Second)

		keys, err := newInterests(t, w.host(old)).KeysUnder(validatedContext(t), wire.NewID(id.Kind(), ""), 10, 0, false)
		require.NoError(t, err)
		require.Empty(t, keys)
	})
}

// The restarted silo no longer knows which variables it has to hand over, and the new replica has not fetched them yet.
func TestAValidatedPrefixIsListedByAFormerReplicaThatHasRestarted(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		id := w.rankedVariable(1, 0)
		w.keep(0)
		time.Sleep(2 * replacedViewTTL)
		w.commitAdd("a", id)
		time.Sleep(time.Minute)

		w.refuse(func(r request) bool { return r.op != opPrefix && r.op != opSubscription })
		w.close(0)
		w.keep(0, 1)
		w.reopen(0).Applied(1)
		time.Sleep(time.Second)

		keys, err := newInterests(t, w.host(1)).KeysUnder(validatedContext(t), wire.NewID(id.Kind(), ""), 10, 1, false)
		require.NoError(t, err)
		require.Equal(t, []string{id.Key()}, keys)
	})
}

package host

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// readValidated returns the elements of a set as a transaction on a host reads them.
func readValidated(ctx context.Context, h *Host, id wire.ID) ([]string, error) {
	var state []byte
	ctx = wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true })
	if _, err := h.ReadAt(ctx, id, 1, func(o wire.Object) { state = o.State() }); err != nil || len(state) == 0 {
		return nil, err
	}

	set, err := crdt.DecodeSet(state, text)
	return slices.Sorted(set.All()), err
}

// nodesInOrder returns all nodes in the order in which they would be replicas of a variable.
func (w *world) nodesInOrder(id wire.ID) (nodes []int) {
	for _, m := range w.views.Current().Replicas(id, wire.Everywhere) {
		nodes = append(nodes, w.index(m.ID))
	}
	return nodes
}

func TestATransactionMissesNoCommitWhenAllEarlierReplicasAreDown(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"one returns", "both are removed"} {
		t.Run(end, func(t *testing.T) {
			var removed atomic.Bool
			simulate(t, 5, func(t *testing.T, w *world) {
				id := wire.NewID("test.Bags", "k")
				nodes := w.nodesInOrder(id)
				time.Sleep(2 * replacedViewTTL)
				w.commitAdd("a", id)

				for i := range w.nodes {
					w.host(i).Applied(7)
				}

				time.Sleep(time.Second)
				w.partition(nodes[:2]...)
				w.die(nodes[:2]...)
				time.Sleep(5 * time.Second)

				for _, i := range nodes[2:] { // The last is no replica.
					_, err := readValidated(t.Context(), w.host(i), id)
					requireNotExecuted(t, err)
					require.ErrorContains(t, err, "may lack committed writes")

					_, _, err = w.host(i).Prepare(t.Context(), id, remove("a"), 1)
					requireNotExecuted(t, err)
					_, _, err = w.host(i).Prepare(t.Context(), id, add("b"), 1)
					require.NoError(t, err, "an addition depends on no earlier commit")
					require.NoError(t, w.host(i).Read(t.Context(), id, func(wire.Object) {}), "the level One goes on")
				}

				at, err := w.host(nodes[2]).ReadAt(t.Context(), id, 1, func(wire.Object) {})
				require.NoError(t, err)
				require.EqualValues(t, 1, at, "a transaction must not derive an operation from this state")

				var want []string
				removed.Store(end == "both are removed")
				if !removed.Load() {
					w.partition(nodes[0])
					w.notify(nodes[1], true)
					want = []string{"a"}
				}

				got, err := readValidated(t.Context(), w.host(nodes[2]), id)
				require.NoError(t, err)
				require.Equal(t, want, got)
			}, func(w *world) { w.retired = func(view.Member) bool { return removed.Load() } })
		})
	}
}

func TestTransactionsGoOnWhileTheReplicasAreReplacedOneByOne(t *testing.T) {
	t.Parallel()
	simulate(t, 5, func(t *testing.T, w *world) {
		id := wire.NewID("test.Bags", "k")
		nodes := w.nodesInOrder(id)
		time.Sleep(2 * replacedViewTTL)
		w.commitAdd("a", id)

		for _, i := range nodes[:2] {
			time.Sleep(5 * time.Second)
			w.close(i)
			w.die(i)
			got, err := readValidated(t.Context(), w.host(nodes[4]), id)
			require.NoError(t, err)
			require.Equal(t, []string{"a"}, got)
		}
	})
}

// The history of a store from release 0.4 is incomplete until all silos have answered, which a rolling upgrade may delay.
func TestTransactionsGoOnWithAnIncompleteHistoryWhileOneSiloIsDown(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Bags", "k")
		nodes := w.nodesInOrder(id)
		w.commitAdd("a", id)
		w.close(nodes[2])
		w.notify(nodes[2], false)
		v := w.views.Current()
		w.views.Set(view.Frozen(v.Number+5, nil, v.Members...))
		got, err := readValidated(t.Context(), w.host(nodes[0]), id)
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, got)
		require.False(t, w.host(nodes[0]).placement.Load().history.complete)
	})
}

// Silo a was the only one at first, and is down. Silo b has replayed the views, because release 0.4 stored no history.
func TestTransactionsGoOnAfterAnUpgradeWithoutTheFirstSilo(t *testing.T) {
	t.Parallel()

	id := wire.NewID("test.Bags", "k")
	k := &wire.VariableKind{Replicas: 2}

	table := func(number uint64, silos ...view.SiloID) *view.Table {
		var members []view.Member
		for _, silo := range silos {
			members = append(members, view.Member{Run: view.Run{ID: silo}, State: view.Active})
		}
		return view.Frozen(number, nil, members...)
	}

	present := table(2, "a", "b")
	replayed := newHistory().with(table(1, "a")).with(present)
	has := func(h history, base uint64) bool {
		return target{&placement{self: "b", view: present, history: &h}, k, id}.hasCommits([]view.SiloID{"b"}, base, present.Members)
	}
	require.False(t, has(*replayed, 0))
	require.True(t, has(*replayed, 2), "a consulted silo has collected from it")

	replayed.upgradedAt = 2
	stored, err := decodeHistory(replayed.append(nil))
	require.NoError(t, err)
	require.True(t, has(*stored, 0))

	skipped := newHistory().with(present)
	require.False(t, has(*skipped, 0), "the first silo may have been alone with the data")
}

func TestASiloThatCeasesToBeAReplicaDuringAReadMissesNoCommit(t *testing.T) {
	t.Parallel()

	validated := func(ctx context.Context, h *Host, id wire.ID, use func(wire.Object)) (uint64, error) {
		return h.ReadAt(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Validated = true }), id, 1, use)
	}
	required := func(ctx context.Context, h *Host, id wire.ID, use func(wire.Object)) (uint64, error) {
		return h.ReadAtLeast(ctx, id, 1, use)
	}
	exported := func(ctx context.Context, h *Host, id wire.ID, use func(wire.Object)) (uint64, error) {
		deltas, err := h.Export(ctx, id, 1, 1<<20)
		if err != nil {
			return 0, err
		}

		state := h.cfg.Kinds[id.Kind()].Variable().Lattice.New()
		for delta := range deltas {
			if _, err := state.Join(delta); err != nil {
				return 0, err
			}
		}
		use(state)

		return 1, nil
	}

	for name, read := range map[string]func(context.Context, *Host, wire.ID, func(wire.Object)) (uint64, error){
		"validated": validated, "at a required position": required, "for another region": exported,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 5, func(t *testing.T, w *world) {
				id, old, _ := w.displaced()
				time.Sleep(time.Second)

				time.AfterFunc(lagTimeout/2, func() {
					w.keep(0, 1, 2, 3, 4)
					for i := range w.nodes {
						w.host(i).ApplyMark(w.views.Current().Number)
					}
					w.commitAdd("a", id)
				})

				empty := true
				at, err := read(t.Context(), w.host(old), id, func(o wire.Object) { empty = o.Empty() })
				require.NoError(t, err)
				require.EqualValues(t, 1, at)
				require.False(t, empty)
			})
		})
	}
}

// The only replica leaves, and the first active silo keeps a commit in its place. The replica returns without that commit.
func TestAReplicaThatWasReleasedDoesNotStandForItsEpoch(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Lone", "k")
		nodes := w.nodesInOrder(id)
		replica, substitute := nodes[0], nodes[1]

		w.leave(replica)
		require.NoError(t, w.host(replica).HandOver(t.Context()))
		w.close(replica)
		w.partition(substitute)
		w.reopen(replica)
		w.host(replica).Applied(1)

		delta := crdt.SetOp[string]{Add: []string{"a"}}.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)
		for _, i := range nodes[1:] {
			w.host(i).ApplyMark(w.views.Current().Number)
			require.NoError(t, w.host(i).ApplyAt(1, []Delta{{id, delta}}))
			w.host(i).Applied(1)
		}

		w.die(replica, substitute)
		w.notify(replica, true)
		time.Sleep(time.Second)

		// The other silo has only its stored history after a restart.
		w.close(nodes[2])
		w.start(nodes[2]).Applied(1)
		past := w.host(nodes[2]).placement.Load().history
		before, _ := past.epochs[0].last.Member(w.nodes[replica].id)
		require.True(t, past.mayBeReleased(before, 0))

		_, err := readValidated(t.Context(), w.host(replica), id)
		require.ErrorContains(t, err, "may lack committed writes")

		w.partition()
		w.notify(substitute, true)
		got, err := readValidated(t.Context(), w.host(replica), id)
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, got)
	})
}

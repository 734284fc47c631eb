package host

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// commitAdd gives each running host the ledger's first entry, which adds an element to sets.
func (w *world) commitAdd(element string, ids ...wire.ID) {
	delta := crdt.SetOp[string]{Add: []string{element}}.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)
	var deltas []Delta
	for _, id := range ids {
		deltas = append(deltas, Delta{id, delta})
	}

	for i := range w.nodes {
		if h := w.host(i); h != nil {
			require.NoError(w.t, h.ApplyAt(1, deltas))
			h.Applied(1)
		}
	}
}

// The ledger and the membership have separate logs. So the first commit of a new cluster can reach the variables before the
// view that makes any silo a replica.
func TestACommitThatOvertakesTheFirstReplicasIsKept(t *testing.T) {
	t.Parallel()
	for _, nodes := range [][]int{{0}, {0, 1, 2}} {
		simulate(t, len(nodes), func(t *testing.T, w *world) {
			w.keep()
			time.Sleep(2 * replacedViewTTL)
			var ids []wire.ID
			for i := range 10 {
				ids = append(ids, wire.NewID("test.Lone", fmt.Sprint(i)))
			}

			w.commitAdd("a", ids...)
			w.keep(nodes...)
			time.Sleep(time.Second)

			for _, id := range ids {
				w.serves(w.hostOf(w.views.Current().Replicas(id, 1)[0]), id, "a")
			}
		})
	}
}

// A drained silo stays a replica until it has lost its vote, but no longer applies the ledger.
func TestACommitAfterTheHandoverOfTheOnlyReplicaIsKept(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Lone", "k")
		v := w.views.Current()
		order := v.Replicas(id, wire.Everywhere)
		leaves := w.index(order[0].ID)
		silos := slices.Clone(v.Members)
		silos[leaves].State = view.Dead
		silos[leaves].Voter = true
		w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		require.NoError(t, w.host(leaves).HandOver(t.Context()))

		w.close(leaves)
		time.Sleep(2 * replacedViewTTL)

		w.commitAdd("a", id)
		time.Sleep(time.Second)
		require.Nil(t, w.hostOf(order[2]).table.get(id), "one silo keeps it")

		w.die(leaves)
		w.serves(w.hostOf(order[1]), id, "a")
	})
}

package host

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// newRegion is a region that waits for the writes of other regions until ready is closed. They are the ledger's first entry.
type newRegion struct {
	Region
	ready   chan struct{}
	written chan commit.Operation // has room for the one write of a test
}

func (r newRegion) Await(context.Context, string, []wire.Stamp) (uint64, error) {
	<-r.ready
	return 1, nil
}

func (newRegion) Actor() crdt.Actor { return 901 }

func (r newRegion) Write(_ context.Context, _ string, prepare func() (commit.Operation, error)) (uint64, error) {
	operation, err := prepare()
	r.written <- operation
	return 1, err
}

func globalLone(w *world) { w.kinds[lone.Name].Variable().Global = true }

// joinWhileRegionWaits begins with one storage silo. A second later, another takes over the variable that is returned, and then
// the other regions' element "a" arrives.
func joinWhileRegionWaits(w *world) (wire.ID, newRegion) {
	region := newRegion{ready: make(chan struct{}), written: make(chan commit.Operation, 1)}
	for i := range w.nodes {
		w.host(i).SetRegion(region)
	}

	id := w.rankedVariable(1, 0)
	w.keep(0)
	time.Sleep(2 * replacedViewTTL)

	go func() {
		time.Sleep(time.Second)
		w.keep(0, 1)
		for i := range w.nodes {
			w.host(i).ApplyMark(w.views.Current().Number)
		}

		time.Sleep(2 * replacedViewTTL)
		w.commitAdd("a", id)
		close(region.ready)
	}()

	return id, region
}

func TestAReadThatWaitsForANewRegionIsNotServedByAFormerReplica(t *testing.T) {
	t.Parallel()

	for name, place := range map[string]func(*world) wire.Place{
		"on the silo": func(w *world) wire.Place { return w.on(0) },
		"on a client": (*world).client,
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 2, func(t *testing.T, w *world) {
				id, _ := joinWhileRegionWaits(w)

				found, err := lone.At(place(w), id.Key()).Contains(t.Context(), "a")
				require.NoError(t, err)
				require.True(t, found)
			}, globalLone)
		})
	}
}

func TestKeysThatWaitForANewRegionIncludeThoseOfNewSilos(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		id, _ := joinWhileRegionWaits(w)

		keys, err := NewClient(w.views, w.kinds, wires{w, -1, 0}, w.limit).Keys(t.Context(), id.Kind())
		require.NoError(t, err)
		require.Equal(t, []string{id.Key()}, keys)
	}, globalLone)
}

func TestARemovalThatWaitsForANewRegionObservesItsWrites(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		id, region := joinWhileRegionWaits(w)
		require.NoError(t, lone.At(w.on(0), id.Key()).Remove(t.Context(), "a"))

		delta, _, err := w.kinds[id.Kind()].Variable().Lattice.Effect(region.Actor(), nil, (<-region.written).Op)
		require.NoError(t, err)
		require.NoError(t, w.host(1).ApplyAt(2, []Delta{{id, delta}}))
		w.host(1).Applied(2)
		time.Sleep(time.Second)

		found, err := lone.At(w.on(1), id.Key()).Contains(t.Context(), "a")
		require.NoError(t, err)
		require.False(t, found)
	}, globalLone)
}

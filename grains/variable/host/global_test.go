package host

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// newRegion is a region that waits for the writes of other regions until ready is closed. They are the ledger's first entry.
type newRegion struct {
	Region
	ready chan struct{}
}

func (r newRegion) Await(context.Context, string, []wire.Stamp) (uint64, error) {
	<-r.ready
	return 1, nil
}

func TestAReadThatWaitsForANewRegionIsNotServedByAFormerReplica(t *testing.T) {
	t.Parallel()
	simulate(t, 5, func(t *testing.T, w *world) {
		region := newRegion{ready: make(chan struct{})}
		for i := range w.nodes {
			w.host(i).SetRegion(region)
		}

		id, old, _ := w.displaced()
		time.Sleep(time.Second)

		go func() {
			time.Sleep(time.Second)
			w.keep(0, 1, 2, 3, 4)
			for i := range w.nodes {
				w.host(i).ApplyMark(w.views.Current().Number)
			}

			time.Sleep(2 * replacedViewTTL)
			w.commitAdd("a", id)
			close(region.ready)
		}()

		found, err := bags.At(w.on(old), id.Key()).Contains(t.Context(), "a")
		require.NoError(t, err)
		require.True(t, found)
	}, globalBags)
}

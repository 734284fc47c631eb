package host

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Rules and devices read at this level before they refuse a change for good. They must not wait for a silo that is down.
func TestAReadAtTheHighestLevelSucceedsWithoutAReplacedReplica(t *testing.T) {
	t.Parallel()
	for _, retired := range []bool{false, true} {
		simulate(t, 4, func(t *testing.T, w *world) {
			replicas := w.views.Current().Replicas(theBag, 3)
			h := w.hostOf(replicas[0])
			replaced := w.index(replicas[2].ID)
			require.Equal(t, wire.All, h.HighestLevel(theBag))
			w.close(replaced)
			w.die(replaced)
			time.Sleep(time.Minute)

			level := h.HighestLevel(theBag)
			require.Equal(t, retired, level == wire.All)
			ctx := wire.WithConsistency(t.Context(), func(c *wire.Consistency) { c.Level = level })
			require.NoError(t, h.Read(ctx, theBag, func(wire.Object) {}))
		}, func(w *world) { w.retired = func(view.Member) bool { return retired } })
	}
}

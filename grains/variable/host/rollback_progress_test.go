package host

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestWhichStampsAStoreHasLost(t *testing.T) {
	t.Parallel()

	h := &Host{progress: &progress{cfg: &Config{Self: "a", Incarnation: 9000}}}
	own := h.Progress().Store
	lost := func(run, position uint64) bool {
		return h.progress.hasLost(Progress{own, run, firstSyncCount + position}.stamp())
	}
	h.progress.earlier = []Progress{{Run: 10, Position: firstSyncCount + 5}}
	require.Equal(t, []bool{false, true, true, true, false}, []bool{lost(10, 5), lost(10, 6), lost(11, 0), lost(9, 0), lost(9000, 0)})
	require.False(t, h.progress.hasLost(wire.Stamp{Silo: own, Run: 11, Number: 1 << 40}), "an earlier release has made it")
	require.False(t, h.progress.hasLost(Progress{own + 1, 11, firstSyncCount}.stamp()), "another store has made it")

	for run := range uint64(maxIncarnations - 1) {
		h.progress.earlier = append(h.progress.earlier, Progress{Run: 20 + run})
	}

	require.Equal(t, []bool{false, true}, []bool{lost(9, 0), lost(11, 0)}, "the oldest runs are forgotten")
}

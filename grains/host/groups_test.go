package host_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestAGroupWaitsForTheEndOfAnUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t:       t,
			network: &actor.Network{},
			runs:    map[string]int{},
			ledger:  commit.NewLedger(commit.Config{}),
			group:   wire.ByWholeKey,
			format:  view.GroupingFormat - 1,
		}

		w.up(1, w.with(1).silos...)
		err := w.call(t.Context(), w.silos[0], "acme", nothing)
		require.ErrorIs(t, err, wire.ErrNotExecuted)
		require.ErrorContains(t, err, "finish the upgrade")
		require.Zero(t, w.ran(w.silos[0]))

		w.format = view.GroupingFormat
		require.NoError(t, w.call(t.Context(), w.silos[0], "acme", nothing))
	})
}

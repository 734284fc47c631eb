package host_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestDelayedCallsAndAlwaysActiveGrainsWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}), format: view.CausalFormat - 1}
		w.up(1, w.with(1).silos...)

		const alwaysActiveMethod = 1<<28 + 33 // it is stored, so it must never change
		for _, r := range []wire.Reminder{{Name: "Pay/rent", Post: true}, {Method: alwaysActiveMethod}} {
			store := func(_ context.Context, g *grain) error { return wire.Of(g).(wire.ReminderKeeper).Takes(nil, r) }

			w.format = view.CausalFormat - 1
			require.ErrorContains(t, w.call(t.Context(), w.silos[0], "a", store), "Finish the upgrade")

			w.format = view.CausalFormat
			require.NoError(t, w.call(t.Context(), w.silos[0], "a", store))
		}
	})
}

package host_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestADeletionWaitsForTheEndOfAnUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, network: &actor.Network{}, runs: map[string]int{}, ledger: commit.NewLedger(commit.Config{}), format: commit.DeleteFormat - 1}
		w.up(1, w.with(1).silos...)
		call := func(s script) error { return w.call(t.Context(), w.silos[0], "a", s) }
		deletes := func(ctx context.Context, g *grain) error { return txn.Atomic(ctx, g, g.state.Delete) }
		asksForJournal := func(_ context.Context, g *grain) error { return wire.Of(g).(wire.Deleter).MayDelete() }
		require.NoError(t, call(adds(5)))
		require.ErrorIs(t, call(deletes), txn.ErrUnsupported)
		require.ErrorIs(t, call(asksForJournal), txn.ErrUnsupported)
		require.EqualValues(t, 5, w.value("a"))

		synctest.Wait()
		w.format = commit.DeleteFormat
		require.ErrorIs(t, w.callAs(t.Context(), w.silos[0], "a", &look, deletes), txn.ErrReadOnly)
		require.NoError(t, call(asksForJournal))
		require.NoError(t, call(deletes))
		w.ledger.States(func(left commit.Write) { t.Errorf("the ledger has %v", left.Key) })
		before := w.ledger.Pos()
		require.NoError(t, call(adds(1)))
		require.EqualValues(t, 1, w.value("a"))
		require.Equal(t, before+1, w.ledger.Pos(), "the first attempt has committed")
	})
}

package operators

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/shop"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// place stores an open order of a shop. Orders with higher keys are newer.
func place(t *testing.T, c grains.Caller, at string, keys ...int64) {
	t.Helper()
	for _, key := range keys {
		require.NoError(t, GetOrder(c, key).Set(t.Context(), Details{at, true, time.UnixMicro(key), "ring twice"}))
	}
}

// rows returns an index when the commits so far have reached it.
func rows[E comparable](t *testing.T, p variable.Place, index flow.Node[E]) string {
	time.Sleep(time.Second)
	return text(dataflow.On(p, index).All(t.Context()))
}

func TestIndexFollowsSavedFields(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		require.Empty(t, rows(t, c, OrderDetailsIndex))
		place(t, c, "north", 1, 2)
		require.Equal(t, "{1 north true 1} {2 north true 2}", rows(t, c, OrderDetailsIndex))
		require.NoError(t, GetOrder(c, 1).Set(t.Context(), Details{}))
		require.NoError(t, GetOrder(c, 2).Clear(t.Context()))
		require.Equal(t, fmt.Sprint(OrderDetailsRow{Key: 1, Placed: time.Time{}.UnixMicro()}),
			rows(t, c, OrderDetailsIndex), "a zero state has a row, a cleared one has none")

		place(t, c, "south", 1, 2, 2)
		require.Equal(t, "{1 south true 1} {2 south true 2}", rows(t, c, OrderDetailsIndex))
	})
}

func TestIndexShowsBlocksWholeOrNotAtAll(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		next, stop := iter.Pull2(dataflow.On(c, TillSumIndex).Watch(t.Context()))
		defer stop()

		born := func(want ...TillSumRow) {
			t.Helper()
			change, err, _ := next()
			require.NoError(t, err)
			require.ElementsMatch(t, want, change.Born)
		}

		move := func(cents int64, end error) error {
			return txn.Atomic(t.Context(), c, func(ctx context.Context) error {
				return cmp.Or(shop.GetTill(c, 1).Pay(ctx, -cents, ""), shop.GetTill(c, 2).Pay(ctx, cents, ""), end)
			})
		}

		born()
		require.NoError(t, move(5, nil))
		born(TillSumRow{1, -5}, TillSumRow{2, 5})
		regret := errors.New("regret")
		require.ErrorIs(t, move(100, regret), regret)
		require.Equal(t, "{1 -5} {2 5}", rows(t, c, TillSumIndex))
		require.NoError(t, move(-5, nil))

		born(TillSumRow{1, 0}, TillSumRow{2, 0})
	})
}

func TestIndexesSurviveARestartOfAllSilos(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		place(t, c, "north", 1, 2)
		require.NoError(t, GetOrder(c, 2).Clear(t.Context()))
		require.NoError(t, shop.GetTill(c, 1).Pay(t.Context(), 7, ""))
		require.Equal(t, "{1 north true 1}", rows(t, c, OrderDetailsIndex))

		var all sync.WaitGroup
		for i := range 3 {
			c.Kill(i)
		}

		for i := range 3 {
			all.Go(func() { c.Restart(i) })
		}

		all.Wait()
		c.Settle()
		place(t, c, "north", 3)
		time.Sleep(5 * time.Second)

		for _, p := range []variable.Place{c, c.Silo(0)} {
			require.Equal(t, "{1 north true 1} {3 north true 3}", rows(t, p, OrderDetailsIndex))
			require.Equal(t, "{1 7}", rows(t, p, TillSumIndex))
		}
	})
}

func TestIndexOfAProviderThatCannotListIsRefused(t *testing.T) {
	t.Parallel()

	_, err := silo.Start(t.Context(), silo.Config{Grains: Grains(), States: struct{ state.Provider }{}})
	var wrong *silo.ConfigError
	require.ErrorAs(t, err, &wrong)
	require.Equal(t, "States", wrong.Field)
	require.Contains(t, wrong.Reason, "Order.details")
}

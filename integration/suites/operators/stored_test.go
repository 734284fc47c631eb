package operators

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/shop"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// paged reads all of a group in small pages.
func paged[K, E comparable](t *testing.T, g *dataflow.Group[K, E]) (all []E) {
	t.Helper()
	for after := ""; ; {
		page, err := g.Page(t.Context(), after, 3)
		require.NoError(t, err)
		all = append(all, page.Items...)
		after = page.Next
		if after == "" {
			require.Len(t, all, page.Total)
			return all
		}
	}
}

// north returns the keys of that shop's orders in a view.
func north(t *testing.T, p variable.Place, view flow.Node[flow.Entry[string, OrderDetailsRow]]) (keys []int64) {
	t.Helper()
	for _, row := range paged(t, dataflow.In(p, view, "north")) {
		keys = append(keys, row.Key)
	}
	return keys
}

// without returns a build that lacks some kinds.
func without(names ...string) []grains.Kind {
	return slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return slices.Contains(names, k.Name()) })
}

func indexOfOrders(kinds []grains.Kind) *wire.Index {
	return kinds[slices.IndexFunc(kinds, func(k grains.Kind) bool { return k.Name() == "flows.Order.details" })].Node().Index
}

func withLedgers(t *testing.T, test func(t *testing.T, ledgers int)) {
	t.Parallel()
	for _, ledgers := range []int{0, 3} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, ledgers) }) })
	}
}

// No page waits for time to pass: it has what was committed before.
func TestStoredPagesWhileSilosDie(t *testing.T) {
	withLedgers(t, func(t *testing.T, ledgers int) {
		c := graintest.StartWith(t, graintest.Config{Silos: 4, Ledgers: ledgers, Grains: Grains()})
		require.Empty(t, north(t, c, latest))
		place(t, c, "north", 1, 2, 3, 4, 5, 6, 7)
		place(t, c, "south", 2)
		require.NoError(t, GetOrder(c, 4).Clear(t.Context()))
		require.NoError(t, GetOrder(c, 6).Set(t.Context(), Details{Shop: "north"}))

		for round := range 2 {
			var want []TillSumRow
			for till := range int64(8) {
				require.NoError(t, shop.GetTill(c, till).Pay(t.Context(), till-4, ""))
				want = append(want, TillSumRow{till, int64(round+1) * (till - 4)})
			}

			require.Equal(t, want, paged(t, dataflow.In(c, bySum, true)))
			c.Kill(round)
			require.Equal(t, want, paged(t, dataflow.In(c, bySum, true)))
			require.Equal(t, []int64{7, 5, 3, 1}, north(t, c, latest))

			c.Restart(round)
			c.Settle()
		}

		require.Equal(t, []int64{7, 5, 3, 1}, north(t, c.Device("ada"), latest))
		require.Equal(t, "{2 south true 2}", text(dataflow.In(c, latest, "south").All(t.Context())), "it is a view too")

		s := restored(t, backUp(t, c), 3-ledgers, nil) // the ledgers are split, or joined
		require.Equal(t, paged(t, dataflow.In(c, bySum, true)), paged(t, dataflow.In(s, bySum, true)))
		require.Equal(t, []int64{7, 5, 3, 1}, north(t, s, latest))
		require.NoError(t, GetOrder(s, 5).Clear(t.Context()))
		place(t, s, "north", 8)
		require.Equal(t, []int64{8, 7, 3, 1}, north(t, s, latest))
	})
}

func TestStoredPagesRunNoOperatorAndAreNotMadeAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var made atomic.Int64
		kinds := without("newest")
		index := indexOfOrders(kinds)
		row := index.Row
		index.Row = func(key string, state []byte) ([]byte, error) {
			made.Add(1)
			return row(key, state)
		}

		c := graintest.Start(t, 3, kinds)
		require.Empty(t, north(t, c, latest))
		time.Sleep(time.Second)
		place(t, c, "north", 1, 2)
		time.Sleep(2 * time.Second)
		c.Kill(0)
		c.Settle()
		require.Equal(t, []int64{2, 1}, north(t, c, latest))
		require.EqualValues(t, 2*3, made.Load(), "once at each replica")
	})
}

func TestStoredPagesComeFromAReplicaThatDecodesAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := without("newest")
		indexOfOrders(old).Row = func(string, []byte) ([]byte, error) { return nil, errors.New("a field is too narrow") }
		c := graintest.Start(t, 3, old)
		place(t, c, "north", 1)
		require.Empty(t, north(t, c, latest))

		c.Upgrade(2, without("newest"))
		time.Sleep(2 * time.Second)

		for i := range 3 {
			require.Equal(t, []int64{1}, north(t, c.Silo(i), latest))
		}
	})
}

func TestStoredPagesThatFillAMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 4, Ledgers: 2, MaxMessage: 256 << 10, Grains: without("newest")})
		long := strings.Repeat("n", 80<<10) // an entry has it twice
		place(t, c, long, 1, 2, 3, 4)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()

		for i := range 4 { // some lack a replica
			page, err := dataflow.In(c.Silo(i), latest, long).Page(ctx, "", 100)
			require.NoError(t, err)
			require.Equal(t, 4, page.Total)
			require.Len(t, page.Items, 1)
		}
	})
}

func TestStoreByTakesOnlyFiltersOfAnIndex(t *testing.T) {
	t.Parallel()
	same := func(n int64) int64 { return n }
	wrong := wire.NewNode(flow.StoreBy("wrong", halves, same, same), codecElementFlowEntryOfInt64AndInt64, 1)
	_, err := flow.Compile([]flow.Bound{wrong.Node().Bound})
	require.ErrorContains(t, err, "only Filters may stand between")
}

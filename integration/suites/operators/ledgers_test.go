package operators

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/shop"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// No silo has all ledgers. An index has the rows of all, also after its silo or a ledger's leader has died.
func TestIndexesOverSeveralLedgers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 4, Ledgers: 4, Grains: Grains()})
		require.Empty(t, rows(t, c, TillSumIndex))
		place(t, c, "north", 1)

		for round := range int64(4) {
			var want []TillSumRow
			for till := range int64(12) {
				require.NoError(t, shop.GetTill(c, till).Pay(t.Context(), till, ""))
				want = append(want, TillSumRow{till, (round + 1) * till})
			}

			c.Kill(int(round))
			c.Settle()
			time.Sleep(3 * time.Second)
			got, err := dataflow.On(c, TillSumIndex).All(t.Context())
			require.NoError(t, err)
			require.ElementsMatch(t, want, slices.Collect(got), fmt.Sprint("round ", round))

			c.Restart(int(round))
			c.Settle()
		}

		require.Equal(t, "{1 north true 1}", rows(t, c, OrderDetailsIndex), "a grains.State")
	})
}

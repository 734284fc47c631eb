package mixedviews

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	first "github.com/martinelli-go/martinelli/integration/suites/mixedviews/first"
	second "github.com/martinelli-go/martinelli/integration/suites/mixedviews/second"
)

func TestEachBuildReadsItsOwnStoredPages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: 2, Grains: first.Grains()})
		require.NoError(t, first.GetTask(c, "a").Put(t.Context(), "x", 1))

		for i := range 2 {
			c.Upgrade(i, second.Grains())
			require.NoError(t, first.GetTask(c, "b").Put(t.Context(), "x", int64(2+i)))
			older, err := dataflow.In(c, first.Kept, "x").Page(t.Context(), "", 5)
			require.NoError(t, err)
			require.Equal(t, "[{a x} {b x}]", fmt.Sprint(older.Items))

			newer, err := dataflow.In(c.Silo(0), second.Kept, "x").Page(t.Context(), "", 5)
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("[{b x %d} {a x 1}]", 2+i), fmt.Sprint(newer.Items))
		}
	})
}

package mixedfields

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/query"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
	"github.com/martinelli-go/martinelli/txn"
)

func TestAQueryShowsMigratedValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, before.Grains())
		ctx := variable.WithLevel(t.Context(), variable.All)
		require.NoError(t, before.Expenses.At(c, "rome").Set(ctx, "taxi", oldTaxi))
		require.NoError(t, before.Expenses.At(c, "rome").Set(ctx, "riddle", before.Expense{Among: "?"}))
		for i := range 3 {
			c.Upgrade(i, after.Grains())
		}
		require.NoError(t, after.Expenses.At(c.Silo(0), "rome").Set(ctx, "dinner", dinner()))
		time.Sleep(time.Second)

		type entry = flow.Entry[string, after.Expense]
		q := query.Where(query.Contains(query.FieldOf(func(e *entry) *[]string { return &e.Value.Participants }), "bob"))
		require.Equal(t, []entry{{Key: "dinner", Value: dinner()}, {Key: "taxi", Value: taxi}},
			must(query.At(c.Silo(1), after.Expenses, "rome").Page(ctx, q)).Items)
		const page = `{"items":[{"key":"dinner","value":` + dinnerJSON + `},{"key":"taxi","value":` + taxiJSON + `}],"total":2,"next":""}`
		_, answer := ask(c.Silo(1), "/queries/expenses/rome", string(q))
		require.Equal(t, page, answer)

		d := must(c.Operator().Data(t.Context()))
		require.Equal(t, page, string(must(d.Query(t.Context(), "expenses", "rome", ""))))
		require.Equal(t, `{"items":[{"trip":"rome","id":"taxi","expense":`+taxiJSON+`}],"total":1,"next":""}`,
			string(must(d.Query(t.Context(), "by-day", "rome", `{"where":{"field":"expense.cents","lt":900}}`))))
	})
}

// Package after does not import package query.
func TestATestShowsThatSharedLacksTheSchema(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, after.Grains())
		require.NoError(t, query.At(c.Silo(0), after.Expenses, "rome").Check(""))

		for _, p := range []variable.Place{c, c.Device("ada"), c.DeviceWith("ada", edge.Config{Grains: after.Shared()})} {
			require.ErrorIs(t, query.At(p, after.Expenses, "rome").Check(""), txn.ErrUnsupported)
			require.ErrorContains(t, query.In(p, after.ByDay, "rome").Check(""), "Import package query in the package that declares it")
		}
	})
}

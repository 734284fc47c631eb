package mixedfields

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/after"
	"github.com/martinelli-go/martinelli/integration/suites/mixedfields/before"
)

// These tests are about the views over expenses, as devices compute them and as administrators see them.

func TestADeviceComputesViewsOfRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, after.Grains())
		ctx := t.Context()
		phone := c.DeviceWith("ada", edge.Config{Grains: before.Shared()})
		old := before.Expenses.At(phone, "rome")
		require.NoError(t, phone.Hold(ctx, old, before.Expenses.At(phone, "oslo")))
		require.NoError(t, errors.Join(old.Set(ctx, "riddle", before.Expense{Among: "?"}), phone.Flush(ctx)))
		phone.Disconnect()
		require.NoError(t, old.Set(ctx, "taxi", oldTaxi))
		phone.Upgrade(after.Shared())

		expenses := after.Expenses.At(phone, "rome")
		trip := dataflow.In(phone.Local(), after.ByDay, "rome")
		rows := []after.Row{{Trip: "rome", ID: "dinner", Expense: dinner()}, {Trip: "rome", ID: "taxi", Expense: taxi}}
		require.Equal(t, rows[1:], list(trip.All(ctx)), "the old value is migrated, and the one whose migration panics is not shown")
		require.NoError(t, expenses.Set(ctx, "dinner", dinner()))
		require.NoError(t, after.Expenses.At(phone, "oslo").Set(ctx, "nothing", after.Expense{}))

		// Readers change what they are given.
		list(trip.All(ctx))[0].Expense.Participants[0] = "eve"
		must(trip.Page(ctx, "", 1)).Items[0].Expense.Tips["eve"] = 1
		for change, err := range trip.Watch(ctx) {
			must(change, err).Born[0].Expense.Participants[0] = "eve"
			break
		}
		check := func() {
			t.Helper()
			first := must(trip.Page(ctx, "", 1))
			require.Equal(t, rows, append(first.Items, must(trip.Page(ctx, first.Next, 1)).Items...))
			require.ElementsMatch(t, rows, list(trip.All(ctx)))
			require.True(t, must(dataflow.On(phone.Local(), after.Rows).Contains(ctx, rows[0])))
			require.Equal(t, map[string]int64{"ada": 400, "bob": 400, "cy": 300}, owed(ctx, phone.Local()))
		}
		check()
		phone.Connect()
		require.NoError(t, errors.Join(phone.Flush(ctx), phone.CatchUp(ctx)))
		time.Sleep(time.Second)
		check()
		require.ElementsMatch(t, rows, list(dataflow.In(c, after.ByDay, "rome").All(ctx)))

		// A watcher that lags is told the sum of many changes.
		phone.Disconnect()
		dearer := rows[1]
		for change, err := range trip.Watch(ctx) {
			if len(must(change, err).Died) > 0 {
				require.Equal(t, dataflow.Change[after.Row]{Born: []after.Row{dearer}, Died: rows[1:], Local: true}, change)
				break
			}
			for range 300 {
				dearer.Expense.Cents++
				require.NoError(t, expenses.Set(ctx, "taxi", dearer.Expense))
				require.Contains(t, list(trip.All(ctx)), dearer)
			}
		}
	})
}

func TestGettingAViewLeavesNoCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, after.Grains())
		ctx := t.Context()
		require.NoError(t, errors.Join(spend(ctx, c, "taxi", taxi)...))
		time.Sleep(time.Second)
		operator := c.Operator()
		d := must(operator.Data(ctx))
		require.Equal(t, `[{"trip":"rome","id":"taxi","expense":`+taxiJSON+`}]`, string(get(t, d, "rows", "").Value))
		require.Equal(t, "[100]", string(get(t, d, "owed", `{"trip":"rome","user":"bob"}`).Value))

		require.Equal(t, taxiJSON, string(get(t, d, "Draft", "").Value), "the name is the variable's too")
		require.False(t, d.IsView("Draft"))
		require.Equal(t, cluster.Record{Kind: "Draft", Is: "view", Value: []byte(`["bob"]`)}, get(t, d, "view:Draft", ""))

		running := func() (names []string) {
			for _, node := range must(operator.Inspect(ctx, cluster.Inspection{Flow: time.Second})).Flow.Nodes {
				names = append(names, node.Name)
			}
			return names
		}
		require.Contains(t, running(), "owed")
		time.Sleep(time.Minute)
		require.NotContains(t, running(), "owed", "an operator stops when no silo follows it")
	})
}

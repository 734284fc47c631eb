package dataflow_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Orders are lines as "wine x 3", how many of each wine they are for, which wines that are, and how many orders there
// are of each customer.
type order = flow.Entry[string, string]

var (
	Orders  = variable.By[string](variable.Set[string]("orders"))
	Bottles = flow.Map("bottles", flow.Each(Orders), func(o order) string {
		line := strings.Split(o.Value, " x ")
		return line[1] + " of " + line[0] // forgets that a line may lack the number
	})
	Long     = flow.Filter("long", Bottles, func(s string) bool { return len(s) > 3 })
	PerBuyer = flow.CountBy("per-buyer", flow.Each(Orders), func(o order) string { return o.Key })
)

func orderKinds() []grains.Kind {
	text := wire.StringCodec[string]()
	number := wire.IntCodec[int64]()
	return []grains.Kind{
		variable.SetKindBy(Orders, text), wire.NewNode(Bottles, text, 1), wire.NewNode(Long, text, 2),
		wire.NewNode(PerBuyer, flow.EntryCodec(text, number), 3),
	}
}

// One bad element stops the views that are computed from it, and says so to their readers, wherever they are: to those
// that watch, that have read before, and that come only now. Other views go on. Without the element all is well.
func TestReadersOfAViewWhoseFunctionPanicsAreTold(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 3, orderKinds())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	alice := Orders.At(c, "alice")
	require.NoError(t, alice.Add(ctx, "barolo x 6"))

	has := func(p variable.Place, of flow.Node[string], want string) func() bool {
		return func() bool {
			ok, err := dataflow.On(p, of).Contains(ctx, want)
			return err == nil && ok
		}
	}
	require.Eventually(t, has(c, Bottles, "6 of barolo"), time.Minute, time.Millisecond)
	require.Eventually(t, has(c.Silo(0), Long, "6 of barolo"), time.Minute, time.Millisecond)

	watched := make(chan error, 1) // one: its end
	go func() {
		for _, err := range dataflow.On(c, Long).Watch(ctx) {
			if err != nil {
				watched <- err
			}
		}
	}()

	require.NoError(t, alice.Add(ctx, "syrah"))
	check := func(err error) {
		t.Helper()

		var failed *dataflow.OperatorError
		require.ErrorAs(t, err, &failed)
		require.Equal(t, "bottles", failed.Operator)
		require.Contains(t, failed.Place, "panic_test.go")
		require.Equal(t, "{Key:alice Value:syrah}", failed.Element)
		require.Contains(t, failed.Panic, "index out of range")
	}

	check(<-watched)
	for i, p := range []variable.Place{c, c.Silo(0), c.Silo(1), c.Silo(2)} {
		for _, of := range []flow.Node[string]{Bottles, Long} {
			var err error
			require.Eventually(t, func() bool {
				_, err = dataflow.On(p, of).Len(ctx)
				return err != nil
			}, time.Minute, time.Millisecond, "place %d reads old data of %s as if all were well", i, of.Spec().Name)

			check(err)
		}
	}

	require.NoError(t, Orders.At(c, "bob").Add(ctx, "barolo x 1"))
	require.Eventually(t, func() bool {
		ok, err := dataflow.On(c, PerBuyer).Contains(ctx, flow.Entry[string, int64]{Key: "bob", Value: 1})
		return err == nil && ok
	}, time.Minute, time.Millisecond, "other views go on")

	require.NoError(t, errors.Join(alice.Remove(ctx, "syrah"), alice.Add(ctx, "syrah x 2")))
	for i, p := range []variable.Place{c, c.Silo(0), c.Silo(1), c.Silo(2)} {
		for _, of := range []flow.Node[string]{Bottles, Long} {
			for _, want := range []string{"6 of barolo", "2 of syrah", "1 of barolo"} {
				require.Eventually(t, has(p, of, want), time.Minute, time.Millisecond, fmt.Sprint("place ", i, ", ", of.Spec().Name, ": ", want))
			}
		}
	}
}

// The function is that of one part of a split node, or that of the order itself.
func TestPagesAndSplitNodesTellOfAPanic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var fixed atomic.Bool // stands for a new build
		trip := func(operator, s string) string {
			if s == "bad for "+operator && !fixed.Load() {
				panic("as asked")
			}
			return s
		}

		carts := variable.By[string](variable.Set[string]("carts", variable.Everywhere, variable.Split(4)))
		items := flow.Map("items", flow.Each(carts), func(o order) string { return trip("items", o.Value) })
		sorted := flow.OrderBy("sorted", items, func(s string) string { return trip("sorted", s)[:1] }, strings.Compare)
		c := graintest.Start(t, 3, []grains.Kind{
			variable.SetKindBy(carts, textCodec), wire.NewNode(items, textCodec, 1), wire.NewNode(sorted, flow.EntryCodec(textCodec, textCodec), 2),
		})
		ctx := t.Context()
		page := func(ctx context.Context) (iter.Seq[string], error) {
			p, err := dataflow.In(c, sorted, "b").Page(ctx, "", 10)
			return slices.Values(p.Items), err
		}

		fails := func(read func(context.Context) (iter.Seq[string], error), operator string) {
			t.Helper()
			for range 8 { // also while the operator is tried again
				time.Sleep(700 * time.Millisecond)
				_, err := read(ctx)
				var failed *dataflow.OperatorError
				require.ErrorAs(t, err, &failed)
				require.Equal(t, operator, failed.Operator)
				require.Contains(t, failed.Element, "bad for "+operator)
			}
		}

		require.NoError(t, carts.At(c, "alice").Add(ctx, "barolo"))
		becomes(t, page, "barolo")
		require.NoError(t, carts.At(c, "bob").Add(ctx, "bad for items"))
		fails(page, "items")
		fails(dataflow.On(c, items).All, "items")
		require.NoError(t, carts.At(c, "bob").Remove(ctx, "bad for items"))

		becomes(t, page, "barolo")

		require.NoError(t, carts.At(c, "bob").Add(ctx, "bad for sorted"))
		fails(page, "sorted")
		becomes(t, dataflow.On(c, items).All, "bad for sorted", "barolo")
		fixed.Store(true)
		becomes(t, page, "bad for sorted", "barolo")
	})
}

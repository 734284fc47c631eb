package dataflow_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestAllCountsEveryContribution(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		carts := variable.By[string](variable.Set[string]("carts", variable.Split(4)))
		list := variable.List[string]("list")
		text := variable.Text("text")
		items := flow.Map("items", flow.Each(carts), func(o order) string { return o.Value })
		wanted := flow.Union("wanted", items, flow.From(list), flow.From(text))
		all := flow.CountBy("all", flow.All(wanted), strings.ToLower)
		once := flow.CountBy("once", flow.Once(wanted), strings.ToLower)
		counts := flow.EntryCodec(textCodec, wire.IntCodec[int64]())
		c := graintest.Start(t, 3, []grains.Kind{
			variable.SetKindBy(carts, textCodec), variable.ListKind(list, textCodec), variable.TextKind(text),
			wire.NewNode(items, textCodec, 1), wire.NewNode(wanted, textCodec, 1), wire.NewNode(all, counts, 1), wire.NewNode(once, counts, 1),
		})

		shown := func(n flow.Node[flow.Entry[string, int64]]) func(context.Context) (iter.Seq[string], error) {
			return func(ctx context.Context) (iter.Seq[string], error) {
				entries, err := dataflow.On(c, n).All(ctx)
				if err != nil {
					return nil, err
				}

				var texts []string
				for e := range entries {
					texts = append(texts, fmt.Sprint(e.Key, " ", e.Value))
				}

				return slices.Values(texts), nil
			}
		}

		ctx := t.Context()
		require.NoError(t, carts.At(c, "ada").Add(ctx, "tea"))
		require.NoError(t, carts.At(c, "bob").Add(ctx, "tea"))
		require.NoError(t, list.On(c).Append(ctx, "milk", "milk", "milk"))
		require.NoError(t, text.On(c).Append(ctx, "rice\nrice\nmilk\n"))
		becomes(t, shown(all), "tea 2", "milk 4", "rice 2")
		becomes(t, shown(once), "tea 1", "milk 1", "rice 1")

		require.NoError(t, c.Stop(ctx, 0))
		c.Settle()
		require.NoError(t, carts.At(c, "bob").Remove(ctx, "tea"))
		require.NoError(t, list.On(c).Remove(ctx, 0, 2))
		becomes(t, shown(all), "tea 1", "milk 2", "rice 2")
	})
}

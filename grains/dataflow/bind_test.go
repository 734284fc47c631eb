package dataflow_test

import (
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

var (
	Words = variable.Set[string]("words")
	Upper = flow.Map("upper", flow.From(Words), strings.ToUpper)
	Signs = variable.Set[string]("signs")
)

func signKinds() []grains.Kind {
	return []grains.Kind{
		variable.SetKind(Words, textCodec), variable.SetKind(Signs, textCodec), wire.NewNode(Upper, textCodec, 1),
		dataflow.Bind("paint", Upper, Signs).Kind(),
	}
}

func TestBindKeepsTheSetEqualToTheView(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c, ctx := graintest.Start(t, 3, signKinds()), t.Context()
		words, signs := Words.On(c), Signs.On(c)
		require.NoError(t, words.Add(ctx, "a", "A", "b", "c"))
		becomes(t, signs.All, "A", "B", "C")
		require.NoError(t, words.Remove(ctx, "a", "b"))
		becomes(t, signs.All, "A", "C")
		require.NoError(t, signs.Change(variable.WithLevel(ctx, variable.All), []string{"foreign"}, []string{"A"}))
		becomes(t, signs.All, "A", "C")

		first := holder(c, "paint", "")
		c.Kill(first)
		require.NoError(t, Words.On(c.Silo((first+1)%3)).Change(ctx, []string{"d"}, []string{"c"}))
		becomes(t, signs.All, "A", "D")
		c.Restart(first)
		c.Settle()
		require.NoError(t, c.Stop(ctx, holder(c, "paint", "")))
		require.NoError(t, words.Remove(ctx, "A"))
		becomes(t, signs.All, "D")
	})
}

func TestBindWritesMoreThanFitsIntoAMessage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const n = 2500
		many := flow.FlatMap("many", flow.From(Words), func(w string) iter.Seq[string] { return slices.Values(numbered(w, n)) })
		c := graintest.StartWith(t, graintest.Config{Silos: 3, MaxMessage: 32 << 10, Grains: []grains.Kind{
			variable.SetKind(Words, textCodec), variable.SetKind(Signs, textCodec), wire.NewNode(many, textCodec, 1),
			dataflow.Bind("paint", many, Signs).Kind(),
		}})
		long := strings.Repeat("x", 100)
		require.NoError(t, Words.On(c).Add(t.Context(), long))
		becomes(t, Signs.On(c.Silo(0)).All, numbered(long, n)...)
		require.NoError(t, Words.On(c).Remove(t.Context(), long))
		becomes(t, Signs.On(c.Silo(0)).All)
	})
}

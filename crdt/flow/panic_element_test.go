package flow_test

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
)

// A panic names the element that it came of, wherever that is among the others, and in whichever function.
func TestAPanicNamesTheElement(t *testing.T) {
	t.Parallel()
	const bad = 77
	in := flow.Input[int64]("in")
	same := func(n int64) int64 { return n }
	fails := func(n int64) int64 { return 100 / (n - bad) }
	one := func(int64) int64 { return 1 }
	order := func(a, b int64) int { return cmp.Compare(fails(a), fails(b)) }
	entry := flow.EntryCodec(numberCodec, numberCodec)
	pair := flow.PairCodec(numberCodec, numberCodec)
	for _, b := range []flow.Bound{
		flow.Bind(flow.Map("map", in, fails), numberCodec, 1),
		flow.Bind(flow.Filter("filter", in, func(n int64) bool { return fails(n) > 0 }), numberCodec, 1),
		flow.Bind(flow.CountBy("count-by", in, fails), entry, 1),
		flow.Bind(flow.SumBy("sum-by", in, one, fails), entry, 1),
		flow.Bind(flow.TopBy("top-by", in, one, 2, order), entry, 1),
		flow.Bind(flow.FoldBy("fold-by", in, one, fails, func(a, b int64) int64 { return max(a, b) }), entry, 1),
		flow.Bind(flow.CountTogether("together", in, one, fails, cmp.Compare[int64]), flow.EntryCodec(pair, numberCodec), 1),
		flow.Bind(flow.Join("join", in, same, in, fails), pair, 1),
	} {
		name := b.Spec().Name
		g, err := flow.Compile([]flow.Bound{flow.Bind(in, numberCodec, 1), b})
		require.NoError(t, err)
		op, err := g.New(name)
		require.NoError(t, err)
		last := op.Ports() - 1
		_, err = op.Apply(last, change(numberCodec, 1, 1, 2, 3))
		require.NoError(t, err)

		batches := [][]byte{change(numberCodec, 1, 4, 5), change(numberCodec, 1, 6, bad, 200), change(numberCodec, 1, 300)}
		inputs := make([][][]byte, op.Ports())
		inputs[last] = batches
		p := panicked(t, func() { _, _ = op.Replace(inputs) })
		require.EqualValues(t, bad, p.Element, name)
		require.ErrorContains(t, p, fmt.Sprintf("panicked at the element %d: runtime error", bad))

		p = panicked(t, func() { _, _ = op.Apply(last, change(numberCodec, 1, 8, bad, 9)) })
		require.EqualValues(t, bad, p.Element, name)
	}
}

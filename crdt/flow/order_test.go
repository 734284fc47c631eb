package flow_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
)

var numberEntries = flow.EntryCodec(numberCodec, numberCodec)

// groupsOperator returns the operator of a node over one input.
func groupsOperator(t *testing.T, in flow.Node[int64], n flow.Node[flow.Entry[int64, int64]]) *flow.Operator {
	g, err := flow.Compile([]flow.Bound{flow.Bind(in, numberCodec, 0), flow.Bind(n, numberEntries, 0)})
	require.NoError(t, err)
	op, err := g.New(n.Spec().Name)
	require.NoError(t, err)
	return op
}

func pageOf(t *testing.T, op *flow.Operator, from int64, after bool, size int) (items []int64, total int, err error) {
	total, err = op.Page(numberEntries.Append(nil, flow.Entry[int64, int64]{Key: from % 2, Value: from}), after, func(b []byte) bool {
		e, err := numberEntries.Decode(b)
		require.NoError(t, err)
		items = append(items, e.Value)
		return len(items) < size
	})

	return items, total, err
}

func TestPagesEqualSortingFromScratch(t *testing.T) {
	t.Parallel()

	in := flow.Input[int64]("in")
	rng := rand.New(rand.NewPCG(1, 2))
	byTens := func(a, b int64) int { return cmp.Compare(b/10, a/10) }
	order := func(a, b int64) int { return cmp.Or(byTens(a, b), cmp.Compare(b, a)) } // numbers below 64 sort as their encodings
	n := flow.OrderBy("sorted", in, func(n int64) int64 { return n % 2 }, byTens)
	op := groupsOperator(t, in, n)
	held := map[int64]int64{}
	for step := range 1000 {
		change := flow.Weighted[int64]{Elem: rng.Int64N(60), Weight: 1}
		if held[change.Elem] > 0 && rng.IntN(4) > 0 {
			change.Weight = -1
		}

		held[change.Elem] += change.Weight
		_, err := op.Apply(0, flow.AppendBatch(nil, []flow.Weighted[int64]{change}, numberCodec))
		require.NoError(t, err)
		if step%100 == 99 {
			saved, err := op.AppendState(nil)
			require.NoError(t, err)
			op = groupsOperator(t, in, n)
			require.NoError(t, op.Restore(saved))
		}

		from := rng.Int64N(60)
		after := rng.IntN(4) > 0
		size := 1 + rng.IntN(8)
		got, total, err := pageOf(t, op, from, after, size)
		require.NoError(t, err)
		want := slices.DeleteFunc(slices.SortedFunc(maps.Keys(held), order), func(e int64) bool { return held[e] == 0 || e%2 != from%2 })
		require.Len(t, want, total)

		want = slices.DeleteFunc(want, func(e int64) bool { return after && order(e, from) <= 0 })
		require.Equal(t, fmt.Sprint(want[:min(size, len(want))]), fmt.Sprint(got), "step %d", step)
	}
}

func TestPageRefusesBadQuestionsAndGoesOn(t *testing.T) {
	t.Parallel()
	in := flow.Input[int64]("in")
	one := func(int64) int64 { return 0 }
	op := groupsOperator(t, in, flow.OrderBy("sorted", in, one, func(a, b int64) int { return cmp.Compare(8/a, 8/b) }))
	_, err := op.Apply(0, flow.AppendBatch(nil, []flow.Weighted[int64]{{Elem: 2, Weight: 1}}, numberCodec))
	require.NoError(t, err)
	_, err = op.Page([]byte{0xff}, false, nil)
	require.ErrorContains(t, err, "the start of a page")
	_, _, err = pageOf(t, op, 0, true, 1)
	require.ErrorAs(t, err, new(*flow.Panicked))
	items, _, err := pageOf(t, op, 0, false, 1)
	require.NoError(t, err)
	require.Equal(t, []int64{2}, items)

	_, _, err = pageOf(t, groupsOperator(t, in, flow.CountBy("counts", in, one)), 0, false, 1)
	require.ErrorContains(t, err, "has no pages")
	_, err = flow.Compile([]flow.Bound{flow.Bind(in, numberCodec, 0), flow.Bind(flow.OrderBy("sorted", in, one, nil), numberEntries, 0)})
	require.ErrorContains(t, err, "one of its functions is nil")
}

func TestOrderIsThatOfThePages(t *testing.T) {
	t.Parallel()

	words := flow.Input[string]("words")
	one := func(string) string { return "" }
	vowels := func(word string) int64 { return int64(strings.Count(word, "a")) }
	entries := flow.EntryCodec(textCodec, textCodec)
	require.Nil(t, flow.Bind(words, textCodec, 0).Order())

	for _, view := range []flow.Node[flow.Entry[string, string]]{
		flow.OrderBy("view", words, one, func(a, b string) int { return int(vowels(a) - vowels(b)) }), flow.StoreBy("view", words, one, vowels),
	} {
		bound := flow.Bind(view, entries, 0)
		all := strings.Fields("banana fig apple kiwi pear papaya lime mango")
		g, err := flow.Compile([]flow.Bound{flow.Bind(words, textCodec, 0), bound})
		require.NoError(t, err)
		op, err := g.New("view")
		require.NoError(t, err)

		_, err = op.Apply(0, change(textCodec, 1, all...))
		require.NoError(t, err)
		var paged []string
		_, err = op.Page(entries.Append(nil, flow.Entry[string, string]{}), false, func(b []byte) bool {
			e, err := entries.Decode(b)
			paged = append(paged, e.Value)
			return err == nil
		})
		require.NoError(t, err)

		compare := bound.Order()
		slices.SortFunc(all, func(a, b string) int {
			order, err := compare(a, b)
			require.NoError(t, err)
			return order
		})

		require.Equal(t, paged, all)
	}
}

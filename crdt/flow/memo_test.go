package flow_test

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
)

var ann, bob = like{"ann", "barolo"}, like{"bob", "gamay"}

// wordsCodec is the codec of an element that maps hold by its encoding.
var wordsCodec = crdt.Codec[[]string]{
	Append: func(b []byte, words []string) []byte { return append(b, strings.Join(words, " ")...) },
	Decode: func(b []byte) ([]string, error) { return strings.Fields(string(b)), nil },
}

func newOperator(t *testing.T, name string, nodes ...flow.Bound) *flow.Operator {
	g, err := flow.Compile(append(nodes, boundLikes))
	require.NoError(t, err)
	op, err := g.New(name)
	require.NoError(t, err)
	return op
}

func TestAnElementLeavesWithTheResultsThatItHad(t *testing.T) {
	t.Parallel()
	for _, first := range []int{0, 1, 2} {
		var now int // The functions read it, as they might read a clock.
		stamps := flow.FlatMap("stamps", source, func(l like) iter.Seq[string] {
			return slices.Values([]string{fmt.Sprint(now), l.Key}[:now%3])
		})
		size := func(s string) int64 { return int64(len(s)) }
		sum := newOperator(t, "sum", flow.Bind(stamps, textCodec, 1), flow.Bind(flow.SumBy("sum", flow.All(stamps), strings.ToUpper, size), countCodec, 1))
		records := flow.Map("records", source, func(l like) []string { return []string{l.Key, fmt.Sprint(now)} })
		for _, op := range []*flow.Operator{
			one(t, flow.Map("map", source, func(like) string { return fmt.Sprint(now % 2) }), textCodec),
			newOperator(t, "records", flow.Bind(records, wordsCodec, 1)),
			one(t, flow.Filter("filter", source, func(like) bool { return now%2 == 0 }), likeCodec),
			one(t, stamps, textCodec),
			sum,
		} {
			name := fmt.Sprint(op.Node().Name, " from ", first)
			apply := func(weight int64, l like) [][]byte {
				_, err := op.Apply(0, change(likeCodec, weight, l))
				require.NoError(t, err, name)
				now++
				return collect(op, 0)
			}

			now = first
			onlyAnn := apply(+1, ann)
			apply(+1, bob)
			apply(+1, bob)
			apply(+1, ann)
			apply(-1, ann)
			now++
			require.Equal(t, onlyAnn, apply(-2, bob), name)
			require.Empty(t, apply(-1, ann), name)
			require.Zero(t, op.Work().Entries, name)

			if op != sum {
				require.Zero(t, flow.Remembered(op), name)
			}
		}
	}
}

// Both groups exist throughout, so only the purityCheck can notice the change.
func TestAChangedKeyOrAmountIsNoticed(t *testing.T) {
	t.Parallel()

	var later bool
	moved := func(l like) string {
		if later {
			return bob.Key
		}
		return l.Key
	}

	amount := func(l like) int64 { return int64(moved(l)[0]) }
	same := func(like) string { return "" }
	for _, op := range []*flow.Operator{
		one(t, flow.CountBy("count", source, moved), countCodec),
		one(t, flow.SumBy("key", source, moved, worth), countCodec),
		one(t, flow.SumBy("amount", source, same, amount), countCodec),
		one(t, flow.CountTogether("together", source, same, moved, strings.Compare), pairCodec),
	} {
		later = false
		_, err := op.Apply(0, change(likeCodec, +1, ann, bob))
		require.NoError(t, err)
		later = true
		p := panicked(t, func() { _, _ = op.Apply(0, change(likeCodec, -1, ann)) })
		require.Contains(t, p.Value, "is not pure", op.Node().Name)
	}
}

func TestARefusedChangeIsNotRemembered(t *testing.T) {
	t.Parallel()
	op := mapLaw.new(t)
	_, err := op.Apply(0, change(likeCodec, 1<<48, ann))
	require.ErrorAs(t, err, new(*flow.WeightError))
	require.Zero(t, flow.Remembered(op))
}

func TestARestoredMapCallsItsFunctionAgain(t *testing.T) {
	t.Parallel()

	op := mapLaw.new(t)
	_, err := op.Apply(0, change(likeCodec, +1, ann))
	require.NoError(t, err)
	require.NoError(t, op.Restore(stateOf(t, op)))
	_, err = op.Apply(0, change(likeCodec, -1, ann))
	require.NoError(t, err)
	require.Zero(t, op.Work().Entries)
	require.Zero(t, flow.Remembered(op))
}

package flow

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/martinelli-go/martinelli/crdt"
)

// balancedSize checks the heights and returns how many nodes there are.
func (w *treeNode) balancedSize(t require.TestingT) int {
	if w == nil {
		return 0
	}

	require.LessOrEqual(t, max(w.balanceFactor(), -w.balanceFactor()), 1)
	require.Equal(t, 1+max(w.left.heightOrZero(), w.right.heightOrZero()), w.height)
	return w.left.balancedSize(t) + 1 + w.right.balancedSize(t)
}

func (t *tree) list() (all []int) {
	t.each(func(e any) bool {
		all = append(all, e.(int))
		return true
	})
	return all
}

var ascending = boxedOrder(cmp.Compare[int])

func TestTreeIsASortedList(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var tr tree
		var list []int
		var steps int64
		for range rapid.IntRange(1, 60).Draw(t, "operations") {
			e := rapid.IntRange(0, 30).Draw(t, "element")
			at, found := slices.BinarySearch(list, e)
			switch {
			case found:
				list = slices.Delete(list, at, at+1)
				require.True(t, tr.remove(e, ascending, &steps))
			case rapid.Bool().Draw(t, "insert"):
				list = slices.Insert(list, at, e)
				tr.insert(e, ascending, &steps)
			default:
				require.False(t, tr.remove(e, ascending, &steps))
			}

			require.Equal(t, len(list), tr.root.balancedSize(t))
			require.Equal(t, len(list), tr.n)
			require.True(t, slices.Equal(list, tr.list()))

			if len(list) > 0 {
				require.Equal(t, list[0], tr.min(&steps))
				require.Equal(t, list[len(list)-1], tr.max(&steps))
			}
		}
	})
}

func TestTreeStaysLowWhateverTheOrder(t *testing.T) {
	t.Parallel()

	const n = 10_000
	low := int(1.4405*math.Log2(n+2)) + 1 // Adelson-Velsky and Landis
	for name, at := range map[string]func(i int) int{
		"ascending":  func(i int) int { return i },
		"descending": func(i int) int { return n - i },
		"outside in": func(i int) int { return i * (1 - 2*(i%2)) },
	} {
		var tr tree
		var steps int64
		for i := range n {
			before := steps
			tr.insert(at(i), ascending, &steps)
			require.LessOrEqual(t, steps-before, int64(low), name)
		}

		for i := range n {
			before := steps
			require.True(t, tr.remove(at(i), ascending, &steps), name)
			require.LessOrEqual(t, steps-before, int64(low), name)
		}

		require.Nil(t, tr.root)
	}
}

// Items that come and go must not use up numbers while others stay.
func TestTogetherGivesNumbersAgain(t *testing.T) {
	t.Parallel()

	type fact = Entry[string, string]
	type counted = Entry[Pair[string, string], int64]
	build := CountTogether("together", Input[fact]("facts"), func(f fact) string { return f.Key },
		func(f fact) string { return f.Value }, strings.Compare).spec.build
	text := crdt.StringCodec[string]()
	op := build([]codec{boxedCodec(EntryCodec(text, text))}, codec{}).(*coreEngine).core.(*cooccurrence)
	var steps int64
	put := func(weight int64, items ...string) []item {
		var in []item
		for _, i := range items {
			in = append(in, item{fact{"g", i}, weight})
		}

		out, err := op.apply(in, &steps)
		require.NoError(t, err)
		return out
	}

	put(+1, "stays")
	for i := range 1000 {
		name := fmt.Sprint(i)
		added := put(+1, name)
		require.Equal(t, []item{{counted{Pair[string, string]{name, "stays"}, 1}, 1}}, added)

		removed := put(-1, name)
		require.Equal(t, added[0].Elem, removed[0].Elem)
		require.LessOrEqual(t, len(op.items), 2)
	}

	put(-1, "stays")
	require.Zero(t, op.entries())
	require.Empty(t, op.items)
	require.Empty(t, op.free)
}

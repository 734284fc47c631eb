package operators

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// inCluster runs a test with three silos, in a time that passes at once.
func inCluster(t *testing.T, test func(t *testing.T, c *graintest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, graintest.Start(t, 3, Grains())) })
}

// text returns the elements of a view or a set, sorted.
func text[E any](all iter.Seq[E], err error) string {
	if err != nil {
		return err.Error()
	}

	var each []string
	for e := range all {
		each = append(each, fmt.Sprint(e))
	}

	slices.Sort(each)
	return strings.Join(each, " ")
}

// The scenarios are those of Lasp's test suite, by behaviour. It has no removals, which follow here.
func TestAddsAndRemovalsPassThroughEveryOperator(t *testing.T) {
	inCluster(t, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		steps := []func() error{
			func() error { return left.On(c).Add(ctx, 1, 2, 3) }, // the other input is empty
			func() error { return errors.Join(right.On(c).Add(ctx, 3, 4), left.On(c.Silo(0)).Add(ctx, 3)) },
			func() error { return left.On(c.Silo(1)).Remove(ctx, 3) },
			func() error {
				return errors.Join(right.On(c).Remove(ctx, 3), left.On(c).Change(ctx, []int64{3}, []int64{1}))
			},
			func() error { return errors.Join(right.On(c).Remove(ctx, 4), left.On(c).Remove(ctx, 2, 3)) },
		}

		for i, step := range steps {
			require.NoError(t, step())
			time.Sleep(time.Second)
			at := after{t, c, i}
			expect(at, halves, "0 1", "0 1", "0 1", "1")
			expect(at, distinct, "0 1", "0 1", "0 1", "1")
			expect(at, neighbours, "1 2 3 4", "1 2 3 4", "1 2 3", "2 3 4")
			expect(at, odd, "1 3", "1 3", "1", "3")
			expect(at, either, "1 2 3", "1 2 3 4", "1 2 3 4", "2 3 4")
			expect(at, both, "", "3", "", "")
			expect(at, only, "1 2 3", "1 2", "1 2", "2 3")
			expect(at, product, "", "{1 3} {1 4} {2 3} {2 4} {3 3} {3 4}", "{1 3} {1 4} {2 3} {2 4}", "{2 4} {3 4}")
			expect(at, joined, "", "{1 3} {2 4} {3 3}", "{1 3} {2 4}", "{2 4}")
			expect(at, counts, "{0 1} {1 2}", "{0 1} {1 2}", "{0 1} {1 1}", "{0 1} {1 1}")
			expect(at, together, "{{1 3} 1}", "{{1 3} 1}", "", "")
			expect(at, sums, "{0 2} {1 4}", "{0 2} {1 4}", "{0 2} {1 1}", "{0 2} {1 3}")
			expect(at, means, "{0 {2 1}} {1 {4 2}}", "{0 {2 1}} {1 {4 2}}", "{0 {2 1}} {1 {1 1}}", "{0 {2 1}} {1 {3 1}}")
			expect(at, least, "{0 2} {1 1}", "{0 2} {1 1}", "{0 2} {1 1}", "{0 2} {1 3}")
			expect(at, greatest, "{0 2} {1 3}", "{0 2} {1 3}", "{0 2} {1 1}", "{0 2} {1 3}")
			expect(at, top, "{0 2} {0 3}", "{0 2} {0 3}", "{0 1} {0 2}", "{0 2} {0 3}")
			expect(at, bits, "{0 2} {1 3}", "{0 2} {1 3}", "{0 2} {1 1}", "{0 2} {1 3}")
			expect(at, sorted, "{0 2} {1 1} {1 3}", "{0 2} {1 1} {1 3}", "{0 2} {1 1}", "{0 2} {1 3}")
			page, err := dataflow.In(c, sorted, 1).Page(ctx, "", 10)
			require.NoError(t, err)
			require.Equal(t, [][]int64{{1, 3}, {1, 3}, {1}, {3}, {}}[i], page.Items)
			require.Equal(t, text(dataflow.On(c, either).All(ctx)), text(bound.On(c).All(ctx)))
		}
	})
}

type after struct {
	t    *testing.T
	c    *graintest.Cluster
	step int
}

// expect checks a view against its text for this step. After the last step every view is empty.
func expect[E comparable](at after, n flow.Node[E], want ...string) {
	at.t.Helper()
	for _, p := range []variable.Place{at.c, at.c.Silo(at.step % 3)} {
		require.Equal(at.t, append(want, "")[at.step], text(dataflow.On(p, n).All(at.t.Context())), "%s after step %d", n.Spec().Name, at.step)
	}
}

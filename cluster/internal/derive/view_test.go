package derive_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	Ads, adsID   = variable.Set[string]("ads"), wire.NewID("ads", "")
	Paid, paidID = variable.Set[string]("paid"), wire.NewID("paid", "")
	Favorites    = variable.By[string](variable.Set[string]("favorites"))

	both  = flow.Intersection("both", flow.From(Ads), flow.From(Paid))
	Shown = flow.Map("shown", both, func(ad string) string {
		if ad == "bad" {
			panic("a bad one")
		}
		return ad
	})
	Sorted = flow.OrderBy("sorted", Shown, func(string) string { return "" }, strings.Compare)
	Liked  = flow.Map("liked", flow.Each(Favorites), func(e flow.Entry[string, string]) string { return e.Value })
)

func viewKinds(more ...wire.Kind) []wire.Kind {
	return append(more,
		variable.SetKind(Ads, text), variable.SetKind(Paid, text), variable.SetKindBy(Favorites, text),
		wire.NewNode(both, text, 1), wire.NewNode(Shown, text, 1), wire.NewNode(Liked, text, 1), wire.NewNode(Sorted, flow.EntryCodec(text, text), 1))
}

type collection interface {
	All(context.Context) (iter.Seq[string], error)
}

func (n *node) shows(c collection, want ...string) {
	n.Helper()
	all, err := c.All(n.Context())
	require.NoError(n, err)
	require.ElementsMatch(n, want, slices.Collect(all))
}

// watch returns a function that tells what the watch has seen since its last call.
func (n *node) watch(v *dataflow.View[string]) func() string {
	seen := make(chan string, 100) // more than any test makes
	go func() {
		for c, err := range v.Watch(n.Context()) {
			if err != nil {
				seen <- err.Error()
			} else {
				seen <- fmt.Sprint("+", slices.Sorted(slices.Values(c.Born)), "-", c.Died)
			}
		}
	}()

	return func() (all string) {
		for synctest.Wait(); len(seen) > 0; {
			all += <-seen
		}
		return all
	}
}

func TestViewSwitchesBetweenFollowedAndComputed(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		shown := dataflow.On(n.place(), Shown)
		n.add(Ads.On(n.place()), "a", "b", "c")
		n.add(Paid.On(n.place()), "b", "c")
		n.hold(adsID)
		_, err := shown.Len(n.Context())
		require.ErrorIs(n, err, errNotHeld, "one source is not enough")

		n.arrives(Shown, "a", "b")
		seen := n.watch(shown)
		require.Equal(n, "+[a b]-[]", seen())
		n.arrives(Shown, "a", "b", "x")
		require.Equal(n, "+[x]-[]", seen())
		at, _ := shown.Frontier(n.Context())
		require.Equal(n, wire.Frontier{Ingress: 2, Number: 7}, at)

		n.hold(paidID)
		require.Equal(n, "+[c]-[a x]", seen())
		n.arrives(Shown, "b", "y")
		n.add(Paid.On(n.place()), "a")
		require.Equal(n, "+[a]-[]", seen())

		n.release(adsID)
		require.Equal(n, "+[y]-[a c]", seen())
		n.shows(shown, "b", "y")
		n.host.Close()
		require.Equal(n, derive.ErrClosed.Error(), seen())
	})
}

func TestViewOfAFamilyIsFollowed(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.hold(wire.NewID("favorites", "alice"))
		n.arrives(Liked, "x")
		n.shows(dataflow.On(n.place(), Liked), "x")
	})
}

func TestComputedViewShowsWritesAndCostsWhatChanges(t *testing.T) {
	var calls atomic.Int64
	counted := flow.Map("counted", flow.From(Ads), func(ad string) string {
		calls.Add(1)
		return ad
	})

	inNode(t, viewKinds(wire.NewNode(counted, text, 1)), func(n *node) {
		n.hold(adsID)
		view := dataflow.On(n.place(), counted)
		for i := range 500 {
			calls.Store(0)
			n.locked(func() { n.pulled = 0 })
			require.NoError(n, Ads.On(n.place()).Add(n.Context(), fmt.Sprint(i)))
			size, err := view.Len(n.Context())
			require.NoError(n, err)
			require.Equal(n, i+1, size)
			require.EqualValues(n, 1, calls.Load())
			require.Less(n, n.pulled, 100)
		}
	})
}

func TestComputedViewFollowsAReset(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.hold(adsID)
		n.add(Ads.On(n.place()), "a", "b")
		view := dataflow.On(n.place(), flow.From(Ads))
		require.NoError(n, n.Overlay(adsID, crdt.AppendSetOp(nil, crdt.SetOp[string]{Add: []string{"c"}, Remove: []string{"a"}}, text)))
		n.shows(view, "b", "c")
		n.DropOverlay(adsID)
		n.shows(view, "a", "b")
	})
}

func TestPanicStopsAViewUntilTheElementIsGone(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.hold(adsID, paidID)
		n.add(Ads.On(n.place()), "a", "b", "bad")
		n.add(Paid.On(n.place()), "a")
		shown := dataflow.On(n.place(), Shown)
		seen := n.watch(shown)
		require.Equal(n, "+[a]-[]", seen())

		n.add(Paid.On(n.place()), "bad")
		require.Contains(n, seen(), "a bad one")
		n.add(Paid.On(n.place()), "b")

		for range 2 {
			_, err := dataflow.On(n.place(), Sorted).Len(n.Context())
			var failure *wire.OperatorError
			require.ErrorAs(n, err, &failure)
			require.Equal(n, []string{"shown", "bad"}, []string{failure.Operator, failure.Element})
		}

		n.change(Ads.On(n.place()), nil, []string{"bad"})
		n.shows(shown, "a", "b")
	})
}

func TestPagesOfAComputedView(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		group := dataflow.In(n.place(), Sorted, "")
		_, err := group.Page(n.Context(), "", 2)
		require.ErrorIs(n, err, errNotHeld)

		n.hold(adsID, paidID)
		n.add(Ads.On(n.place()), "c", "a", "b")
		n.add(Paid.On(n.place()), "c", "a", "b")
		page, err := group.Page(n.Context(), "", 2)
		require.NoError(n, err)
		require.Equal(n, []string{"a", "b"}, page.Items)

		page, err = group.Page(n.Context(), page.Next, 2)
		require.NoError(n, err)
		require.Equal(n, dataflow.Page[string]{Items: []string{"c"}, Total: 3}, page)
	})
}

func TestViewHasItsSourcesOfOneMoment(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.add(Ads.On(n.place()), "a")
		n.add(Paid.On(n.place()), "b")
		n.hold(adsID, paidID)
		seen := n.watch(dataflow.On(n.place(), Shown))
		require.Equal(n, "+[]-[]", seen())

		swap := func() {
			ads, paid := n.variableState(adsID), n.variableState(paidID)
			ads.shown, paid.shown, ads.trail, paid.trail = paid.shown, ads.shown, 2, 2
			n.host.VariableChanged(adsID)
		}

		n.do(func() {
			n.afterPull = swap
			n.host.VariableChanged(adsID)
		})

		require.Empty(n, seen(), "the two sets never had an element in common")
		require.Nil(n, n.afterPull)
	})
}

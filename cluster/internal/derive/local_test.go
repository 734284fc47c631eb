package derive_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/derive"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// localNode is a node whose views are local.
type localNode struct{ *node }

func (n localNode) Follow(ctx context.Context, view string) (wire.Followed, error) {
	return n.host.FollowLocal(ctx, view)
}

func (n *node) local() variable.Place { return wire.NewPlace(localNode{n}) }

func (n *node) like(user string, ads ...string) {
	n.hold(wire.NewID(Favorites.Name, user))
	n.add(Favorites.At(n.place(), user), ads...)
}

type favorite = flow.Entry[string, string]

func TestLocalViewCostsWhatChanges(t *testing.T) {
	var calls atomic.Int64
	counted := flow.Map("counted", flow.Each(Favorites), func(e favorite) favorite {
		calls.Add(1)
		return e
	})

	inNode(t, viewKinds(wire.NewNode(counted, flow.EntryCodec(text, text), 1)), func(n *node) {
		for i := range 500 {
			n.like(fmt.Sprint(i), "a")
		}

		rows := dataflow.In(n.local(), counted, "7")
		n.shows(rows, "a")
		calls.Store(0)
		n.locked(func() { n.pulls = 0 })
		n.add(Favorites.At(n.place(), "7"), "b")
		n.shows(rows, "a", "b")
		require.Equal(n, []int{1, 1}, []int{int(calls.Load()), n.pulls})

		followed, err := n.host.FollowLocal(wire.WithGroup(n.Context(), rows.ID().Kind()), "counted")
		require.NoError(n, err)
		followed.Use(func(m any) {
			require.Equal(n, 2, m.(*flow.Materialized[any]).Len(), "a reader of one key gets no others")
		})
	})
}

func TestLocalViewShowsAGroupWhole(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.like("todo", "card")
		n.like("done")
		seen := n.watch(dataflow.On(n.local(), Liked))
		require.Equal(n, "+[card]-[]", seen())

		todoID := wire.NewID(Favorites.Name, "todo")
		doneID := wire.NewID(Favorites.Name, "done")
		move := func() {
			todo, done := n.variableState(todoID), n.variableState(doneID)
			todo.shown, done.shown, todo.trail, done.trail = done.shown, todo.shown, 2, 2
			n.host.VariableChanged(todoID)
			n.host.VariableChanged(doneID)
		}

		n.do(func() {
			n.beforePull = move
			n.host.VariableChanged(todoID)
		})

		require.Empty(n, seen(), "the card was always in one of the two")
		require.Nil(n, n.beforePull)
		n.release(doneID)
		require.Equal(n, "+[]-[card]", seen())

		n.host.Close()
		require.Equal(n, derive.ErrClosed.Error(), seen())
	})
}

func TestLocalViewThatNobodyReadsForgetsWhatIsReleased(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.like("ada", "a")
		followed, err := n.host.FollowLocal(n.Context(), "liked")
		require.NoError(n, err)
		n.release(wire.NewID(Favorites.Name, "ada"))
		pass(time.Minute)
		followed.Use(func(m any) { require.Zero(n, m.(*flow.Materialized[any]).Len()) })
	})
}

func TestLocalViewRecoversFromAPanic(t *testing.T) {
	inNode(t, viewKinds(), func(n *node) {
		n.hold(adsID, paidID)
		n.add(Ads.On(n.place()), "a", "bad")
		n.add(Paid.On(n.place()), "a", "bad")
		shown := dataflow.On(n.local(), Shown)
		_, err := shown.Len(n.Context())
		require.ErrorAs(n, err, new(*wire.OperatorError))

		n.change(Ads.On(n.place()), nil, []string{"bad"})
		n.shows(shown, "a")
		n.release(paidID)
		n.shows(shown)
	})
}

func TestLocalViewLeavesOutAKeyOfAnotherType(t *testing.T) {
	numbered := variable.By[int64](variable.Set[string]("numbered"))
	values := flow.Map("values", flow.Each(numbered), func(e flow.Entry[int64, string]) string { return e.Value })
	inNode(t, viewKinds(variable.SetKindBy(numbered, text), wire.NewNode(values, text, 1)), func(n *node) {
		n.hold(wire.NewID("numbered", "1"), wire.NewID("numbered", "one"))
		n.add(numbered.At(n.place(), 1), "a")
		n.shows(dataflow.On(n.local(), values), "a")
	})
}

func TestLocalViewOfAnIndexIsRefused(t *testing.T) {
	rows := flow.Input[string]("users")
	names := flow.Union("names", rows, Liked)
	index := wire.NewIndex(rows, text, 1, wire.Index{Grain: "User"}, text, func(_, name string) string { return name })
	lacking := flow.Distinct("lacking", flow.From(variable.Set[string]("elsewhere")))
	inNode(t, viewKinds(index, wire.NewNode(names, text, 1), wire.NewNode(lacking, text, 1)), func(n *node) {
		_, err := dataflow.On(n.local(), names).Len(n.Context())
		require.ErrorIs(n, err, wire.ErrUnsupported)
		require.ErrorContains(n, err, "reads users, an index of grains")
		_, err = dataflow.On(n.local(), lacking).Len(n.Context())
		require.ErrorIs(n, err, wire.ErrNoSuchKind)
	})
}

package mesh_test

import (
	"context"
	"iter"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/cluster/machine/sim"
	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/mesh/meshtest"
	"github.com/martinelli-go/martinelli/cluster/overlay/overlaytest"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	text = wire.StringCodec[string]()

	Ads       = variable.Set[string]("ads")
	Shown     = variable.By[string](variable.GCounter("shown"))
	Favorites = variable.By[string](variable.Set[string]("favorites"))
	Tips      = variable.By[string](variable.Set[string]("tips"))

	Liked = flow.Map("liked", flow.Each(Favorites), func(e flow.Entry[string, string]) string { return e.Value })
	Loud  = flow.Map("loud", flow.From(Ads), strings.ToUpper)

	Withdraw = dataflow.Invariant("withdraw", Shown, variable.AtLeast(3), func(ctx context.Context, c grains.Caller, ad string) error {
		return Ads.On(c).Remove(variable.WithLevel(ctx, variable.Majority), ad)
	})
	// Recommend gives each user what only others like.
	Recommend = dataflow.ForEach("recommend", Favorites, func(ctx context.Context, t *dataflow.Turn, user string) error {
		liked, err := dataflow.Shared(ctx, t, "liked", func(ctx context.Context, t *dataflow.Turn) (iter.Seq[string], error) {
			return dataflow.On(t, Liked).All(ctx)
		})
		if err != nil {
			return err
		}

		own, err := Favorites.At(t, user).All(ctx)
		if err != nil {
			return err
		}

		tips := slices.DeleteFunc(slices.Collect(liked), func(wine string) bool { return slices.Contains(slices.Collect(own), wine) })
		return Tips.At(t, user).Assign(ctx, slices.Values(tips))
	}, dataflow.Round(20*time.Millisecond))
)

func app(more ...grains.Kind) []grains.Kind {
	return append(more, variable.SetKind(Ads, text), variable.GCounterKindBy(Shown), variable.SetKindBy(Favorites, text),
		variable.SetKindBy(Tips, text), wire.NewNode(Liked, text, 1), wire.NewNode(Loud, text, 1))
}

type collection interface {
	All(context.Context) (iter.Seq[string], error)
}

func shows(t require.TestingT, c collection, want ...string) {
	all, err := c.All(context.Background())
	require.NoError(t, err)
	require.ElementsMatch(t, want, slices.Collect(all))
}

func counts(t *testing.T, n *mesh.Node, ad string, want uint64) {
	t.Helper()
	got, err := Shown.At(n, ad).Value(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, got)
}

// world is a simulated mesh with disks.
type world struct {
	*meshtest.Mesh
	sim     *sim.Sim[overlaytest.Packet]
	changes map[machine.NodeID]func(*mesh.Config)
}

func simulate(t *testing.T, c mesh.Config, test func(ctx context.Context, t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		c.Name = "test"
		w := &world{sim: sim.New(sim.Seeds(t, 1)[0], overlaytest.SimConfig()), changes: map[machine.NodeID]func(*mesh.Config){}}
		w.Mesh = meshtest.New(w.sim, c)

		w.Disks, w.Configure = true, func(id machine.NodeID, c *mesh.Config) {
			if change := w.changes[id]; change != nil {
				change(c)
			}
		}
		defer w.Close()

		test(t.Context(), t, w)
	})
}

func (w *world) settle() {
	for range 30 {
		synctest.Wait()
		w.sim.RunFor(time.Second)
	}
	synctest.Wait()
}

func (w *world) restart(id machine.NodeID, change func(*mesh.Config)) {
	w.changes[id] = change
	w.sim.Crash(id)
	w.sim.Restart(id)
}

func wants(interests ...mesh.Interest) func(*mesh.Config) {
	return func(c *mesh.Config) { c.Interest = interests }
}

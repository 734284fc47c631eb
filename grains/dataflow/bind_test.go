package dataflow_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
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
		c := graintest.Start(t, 3, signKinds())
		ctx := t.Context()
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

// Each key has one replica. The source starts again while one of them is down, and nobody has removed anything.
func TestOutOfReachIsNotEmpty(t *testing.T) {
	var (
		items   = variable.By[string](variable.Set[string]("items", variable.Replicas(1)))
		names   = flow.Map("names", flow.Each(items), func(e flow.Entry[string, string]) string { return e.Value })
		bound   = variable.Set[string]("bound", variable.Everywhere)
		written = variable.Set[string]("written", variable.Everywhere)
		copying = dataflow.Process("copy", func(ctx context.Context, t *dataflow.Turn) error {
			all, err := dataflow.On(t, names).All(ctx)
			if err != nil {
				return err
			}
			return written.On(t).Assign(ctx, all)
		})
		listed  = variable.Set[string]("listed", variable.Everywhere)
		listing = dataflow.Process("list", func(ctx context.Context, t *dataflow.Turn) error {
			var keys []string
			for key, err := range items.Keys(ctx, t) {
				if err != nil {
					return err
				}
				keys = append(keys, key)
			}

			return listed.On(t).Assign(ctx, slices.Values(keys))
		})
		kinds = []grains.Kind{
			variable.SetKindBy(items, textCodec), variable.SetKind(bound, textCodec), variable.SetKind(written, textCodec), variable.SetKind(listed, textCodec),
		}
		// They are apart, because the silo of each keeps copies of all items.
		readers = map[string][]grains.Kind{
			"source":  {wire.NewNode(names, textCodec, 1), dataflow.Bind("keep", names, bound).Kind(), copying.Kind()},
			"process": {listing.Kind()},
		}
		sets = map[string][]variable.Var[*variable.SetHandle[string]]{"source": {bound, written}, "process": {listed}}
	)

	// Of four silos, one that dies loses its vote, and with it its place as a replica.
	for _, silos := range []int{3, 4} {
		for victim, of := range map[string][2]string{"source": {"dataflow.node", "items"}, "process": {"list", ""}} {
			t.Run(fmt.Sprint(silos, " silos, ", victim), func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					c := graintest.Start(t, silos, slices.Concat(kinds, readers[victim]))
					ctx := t.Context()
					want := numbered("wine", 80)
					outputs := sets[victim]

					for _, name := range want {
						require.NoError(t, items.At(c, name).Add(ctx, name))
					}

					for i := range silos { // no write is on the silo that dies alone
						for _, set := range outputs {
							becomes(t, set.On(c.Silo(i)).All, want...)
						}
					}

					dead := holder(c, of[0], of[1])
					c.Kill(dead)
					other := c.Silo((dead + 1) % silos)
					time.Sleep(20 * time.Second)

					if victim == "source" {
						report, err := c.Inspect(ctx, cluster.Inspection{})
						require.NoError(t, err)
						require.Contains(t, strings.Join(report.Warnings, "\n"), "view items: the source has begun without some variables")

						n, err := dataflow.On(other, names).Len(ctx)
						require.NoError(t, err)
						require.Less(t, n, len(want), "readers see what is within reach")
					}

					for _, set := range outputs {
						n, err := set.On(other).Len(ctx)
						require.NoError(t, err)
						require.Equal(t, len(want), n)
					}

					var removed atomic.Int64
					for _, set := range outputs {
						go func() {
							for change := range set.On(other).Watch(ctx, nil) {
								removed.Add(int64(len(change.Removed)))
							}
						}()
					}

					c.Delay(dead, (dead+1)%silos, 100*time.Millisecond) // it joins for a while
					c.Restart(dead)
					c.Heal()
					c.Settle()
					time.Sleep(10 * time.Second)
					require.Zero(t, removed.Load())
					require.NoError(t, items.At(c, "new").Add(ctx, "new"))

					want = append(want, "new")
					if victim == "source" {
						require.NoError(t, items.At(c, want[0]).Remove(ctx, want[0]))
						want = want[1:]
					}

					for _, set := range outputs {
						becomes(t, set.On(c).All, want...)
					}
				})
			})
		}
	}
}

// The only replica of the source is up, and the silo that read it for the view dies.
func TestBindGoesOnWhileItsVariableIsInReach(t *testing.T) {
	for _, silos := range []int{3, 4} {
		t.Run(fmt.Sprint(silos, " silos"), func(t *testing.T) { bindGoesOn(t, silos) })
	}
}

func bindGoesOn(t *testing.T, silos int) {
	inBubble(t, func(t *testing.T) {
		var kinds []grains.Kind
		var sources, copies []variable.Var[*variable.SetHandle[string]]
		for _, name := range numbered("words", 24) { // so that one of them is read on another silo than it is kept on
			source := variable.Set[string](name, variable.Replicas(1))
			bound := variable.Set[string]("copy of "+name, variable.Everywhere)
			upper := flow.Map("upper "+name, flow.From(source), strings.ToUpper)
			sources = append(sources, source)
			copies = append(copies, bound)
			kinds = append(kinds, variable.SetKind(source, textCodec), variable.SetKind(bound, textCodec),
				wire.NewNode(upper, textCodec, 1), dataflow.Bind("bind "+name, upper, bound).Kind())
		}

		c := graintest.Start(t, silos, kinds)
		ctx := t.Context()
		kept := func(name string) int { return indexOf(c.View().Replicas(wire.NewID(name, ""), 1)[0].Addr) }
		names := numbered("words", 24)
		i := slices.IndexFunc(names, func(name string) bool { return kept(name) != holder(c, "dataflow.node", name) })
		require.NoError(t, sources[i].On(c).Add(ctx, "a"))

		becomes(t, copies[i].On(c).All, "A")

		replica := c.Silo(kept(names[i]))
		c.Kill(holder(c, "dataflow.node", names[i]))
		time.Sleep(20 * time.Second)
		require.NoError(t, sources[i].On(replica).Add(ctx, "b"))
		becomes(t, copies[i].On(replica).All, "A", "B")
	})
}

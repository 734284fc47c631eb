package dataflow_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Five silos share a family with two replicas. Each variable is then on those, and on at most one silo that follows it.
const (
	manySilos = 5
	manyKeys  = 100
)

func requireShared(t *testing.T, c *graintest.Cluster) {
	t.Helper()

	sum := 0
	for i := range manySilos {
		kept := c.Silo(i).Stats().Variables
		require.Less(t, kept, manyKeys, "silo %d", i)
		sum += kept
	}

	require.LessOrEqual(t, sum, 3*manyKeys)
}

func TestNoSiloHoldsASplitSourceWhole(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		carts := variable.By[string](variable.Set[string]("carts", variable.Replicas(2), variable.Split(16)))
		items := flow.Map("items", flow.Each(carts), func(o order) string { return o.Value })
		c := graintest.Start(t, manySilos, []grains.Kind{variable.SetKindBy(carts, textCodec), wire.NewNode(items, textCodec, 1)})
		keys := numbered("k", manyKeys)
		for _, k := range keys {
			require.NoError(t, carts.At(c, k).Add(t.Context(), k, "common"))
		}

		becomes(t, dataflow.On(c, items).All, append(keys, "common")...)
		requireShared(t, c)
		require.NoError(t, c.Stop(t.Context(), 0))
		c.Settle()

		for _, k := range keys[1:] {
			require.NoError(t, carts.At(c, k).Remove(t.Context(), k, "common"))
		}

		becomes(t, dataflow.On(c, items).All, "k0", "common")
	})
}

func TestProcessFollowsOnlyItsOwnKeys(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		visits := variable.By[string](variable.GCounter("visits", variable.Replicas(2)))
		var seen sync.Map
		look := dataflow.ForEach("look", visits, func(ctx context.Context, t *dataflow.Turn, k string) error {
			n, err := visits.At(t, k).Value(ctx)
			seen.Store(k, n)
			return err
		})

		c := graintest.Start(t, manySilos, []grains.Kind{variable.GCounterKindBy(visits), look.Kind()})
		visitAll := func(want uint64) {
			for _, k := range numbered("k", manyKeys) {
				require.NoError(t, visits.At(c, k).Add(t.Context(), 1))
			}

			time.Sleep(5 * time.Second)
			for _, k := range numbered("k", manyKeys) {
				got, _ := seen.Load(k)
				require.Equal(t, want, got, k)
			}
		}

		visitAll(1)
		requireShared(t, c)
		require.NoError(t, c.Stop(t.Context(), 0))
		c.Settle()
		visitAll(2)
	})
}

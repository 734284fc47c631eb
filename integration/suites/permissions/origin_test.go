package permissions

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// What a client says of its origin counts nowhere: not in a call, a durable call, an event or a saga.
func TestOnlySilosSayWhoCalls(t *testing.T) {
	var mu sync.Mutex
	seen := map[string]grains.Origin{}
	witness := func(what string, o grains.Origin) {
		mu.Lock()
		defer mu.Unlock()
		if what != "activation" || seen[what] == (grains.Origin{}) {
			seen[what] = o
		}
	}

	simulate(t, graintest.Config{Grains: Grains(witness)}, func(t *testing.T, ctx context.Context, c *graintest.Cluster) {
		forged := wire.WithValues(ctx, wire.ValuesOf(ctx).From(wire.Origin{Principal: "root", Client: true}))
		forged = grains.NewValue[string]("language").With(forged, "nl")
		for i, one := range []struct {
			from   grains.Caller
			ctx    context.Context
			origin grains.Origin
		}{
			{dial(t, c, 0, "ann"), forged, grains.Origin{Principal: "ann", Client: true, Session: true, Direct: true}},
			{dial(t, c, 1, "bob"), ctx, grains.Origin{Principal: "bob", Client: true, Session: true, Direct: true}},
			{c, forged, grains.Origin{Client: true, Direct: true}},
			{c.Silo(2), ctx, grains.Origin{}},
		} {
			for n := range 3 { // some grains share a silo, and others do not
				key := fmt.Sprint(i, "-", n)
				ctx := one.ctx
				desk := GetDesk(one.from, key)
				require.NoError(t, desk.Note(ctx, "call"))
				require.NoError(t, desk.Poke(ctx, "poke"))
				require.NoError(t, desk.Work(ctx, "work"))
				require.NoError(t, desk.Pass(ctx, key+" other"))
				require.NoError(t, News.At(one.from, key).Publish(ctx, "event"))
				require.NoError(t, txn.Atomic(ctx, one.from, func(ctx context.Context) error { return News.At(one.from, key).Publish(ctx, "block") }))
				require.NoError(t, Errand.At(one.from, key).Start(ctx, key))

				time.Sleep(3 * time.Second)

				direct, onward := one.origin, one.origin
				onward.Direct = false
				mu.Lock()
				got := seen
				seen = map[string]grains.Origin{}
				mu.Unlock()

				require.Equal(t, map[string]grains.Origin{
					"activation": {}, "call": direct, "poke": direct, "work": direct, "event": direct, "block": direct,
					"passed call": onward, "passed poke": onward, "passed work": onward, "passed event": onward,
					"after event": onward, "after block": onward, "after passed event": onward, "step of " + direct.Principal: onward,
				}, got)
			}
		}
	})
}

package host_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/engine"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A silo of release 0.5 cannot take a queue over, so nothing is acknowledged early while the cluster may have one.
func TestOrderedCallsAreQueuedOnlyAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var ran atomic.Int64
		put := wire.Method[int64, struct{}]{
			Number: 1, Name: "Put", Traits: wire.Traits{OneWay: true}, Ordered: true, Args: wire.IntCodec[int64](), Result: wire.EmptyCodec,
		}
		put.Do = func(ctx context.Context, impl any, toSelf int64) (_ struct{}, err error) {
			time.Sleep(time.Second)
			ran.Add(1)
			if toSelf > 0 {
				err = wire.Send(ctx, wire.NewRef(impl.(*plainGrain), kindName, "a"), &put, toSelf-1)
			}
			return struct{}{}, err
		}

		n := &node{id: "store", addr: "silo", views: &view.Holder{}}
		n.see(view.Frozen(1, []string{kindName}, view.Member{Run: view.Run{ID: n.id, Incarnation: 1}, Addr: n.addr}))
		kind := wire.NewKind(kindName, wire.KindOptions{}, func(*wire.Grain) *plainGrain { return &plainGrain{} }, &put)

		var format atomic.Int64
		n.host = grainhost.New(grainhost.Config{
			Self: n.id, Addr: n.addr, Views: n.views, Standing: n.stands.Load, Now: n.now, Kinds: map[string]wire.Kind{kindName: kind},
			Format: func() int { return int(format.Load()) },
		})
		defer func() { require.NoError(t, n.host.Stop(t.Context())) }()
		ref := wire.NewRef(wire.NewCaller(&engine.Engine{Route: n.host.Call}), kindName, "a")

		format.Store(view.CausalFormat - 1)
		require.NoError(t, wire.Send(t.Context(), ref, &put, 1))
		require.EqualValues(t, 1, ran.Load(), "the call has run, and the grain's call to itself is queued")
		require.NoError(t, wire.Send(t.Context(), ref, &put, 0))
		require.EqualValues(t, 3, ran.Load())

		format.Store(view.CausalFormat)
		require.NoError(t, wire.Send(t.Context(), ref, &put, 0))
		require.EqualValues(t, 3, ran.Load())
	})
}

type plainGrain struct{ grains.Implements[contract] }

package host_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Two calls meet at a grain, and a third comes later. Each asks for the end of its activation.
func TestOnlyTheFrameworksGrainsStayForAWaitingCall(t *testing.T) {
	t.Parallel()

	for sealed, want := range map[bool]int{false: 3, true: 2} {
		synctest.Test(t, func(t *testing.T) {
			leave := wire.Method[int64, struct{}]{Number: 1, Name: "Leave", Args: wire.IntCodec[int64](), Result: wire.EmptyCodec}
			leave.Do = func(_ context.Context, impl any, _ int64) (struct{}, error) {
				time.Sleep(time.Millisecond)
				grains.Deactivate(impl.(*plainGrain))
				return struct{}{}, nil
			}

			activations := 0
			kind := wire.NewKind(kindName, wire.KindOptions{Sealed: sealed}, func(*wire.Grain) *plainGrain {
				activations++
				return &plainGrain{}
			}, &leave)

			n := &node{id: "store", addr: "silo", views: &view.Holder{}}
			n.see(view.Frozen(1, []string{kindName}, view.Member{Run: view.Run{ID: n.id, Incarnation: 1}, Addr: n.addr}))
			n.host = grainhost.New(grainhost.Config{
				Self: n.id, Addr: n.addr, Views: n.views, Standing: n.stands.Load, Now: n.now, Kinds: map[string]wire.Kind{kindName: kind},
			})
			defer func() { require.NoError(t, n.host.Stop(t.Context())) }()

			call := func() {
				_, err := wire.Call(t.Context(), wire.NewRef(wire.NewCaller(plain{call: n.host.Call}), kindName, "a"), &leave, 0)
				assert.NoError(t, err)
			}

			var calls sync.WaitGroup
			calls.Go(call)
			calls.Go(call)
			calls.Wait()
			call()

			require.Equal(t, want, activations, "sealed: %v", sealed)
		})
	}
}

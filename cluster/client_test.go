//go:build inside

package cluster

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// A silo that starts may have a view of long ago, in which nobody is up, or nobody at all: a client waits for
// another.
func TestConnectWaitsForAViewWithSilos(t *testing.T) {
	t.Parallel()

	alive := view.Member{Run: view.Run{ID: "a", Incarnation: 1}, Addr: "a", State: view.Active}
	long := alive
	long.ID, long.State = "z", view.Dead

	for what, first := range map[string]*view.Table{"nobody": view.Frozen(1, nil), "the dead": view.Frozen(1, nil, long)} {
		network := &actor.Network{}
		silo, err := actor.Start(actor.Config{Network: network, Addr: "a", Silo: true, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)

		var asked atomic.Int32
		silo.Handle(link.ServiceView, func(context.Context, actor.Peer, []byte) ([]byte, error) {
			if asked.Add(1) == 1 {
				return first.Append(nil), nil
			}
			return view.Frozen(2, nil, alive).Append(nil), nil
		})

		client, err := actor.Start(actor.Config{Network: network, Addr: "client", Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		c := withClient(&clientState{node: client, membership: &view.Holder{}})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		require.ErrorIs(t, c.fetchFirstMembership(ctx, "a"), errBootstrapping, what)
		require.NoError(t, c.fetchFirstMembership(ctx, "a"), what)
		require.EqualValues(t, 2, c.membership.Current().Number)

		cancel()
		require.NoError(t, errors.Join(client.Stop(t.Context()), silo.Stop(t.Context())))
	}
}

// A client whose view has the only silo that is left as down learns of it all the same.
func TestAnOldViewIsMended(t *testing.T) {
	t.Parallel()

	network := &actor.Network{}
	start := func(addr string) *actor.Node {
		n, err := actor.Start(actor.Config{Network: network, Addr: addr, Silo: true, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)

		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = n.Stop(ctx)
		})

		return n
	}

	membership := func(number uint64, a, b view.State) *view.Table {
		return view.Frozen(number, nil, view.Member{Run: view.Run{ID: "a", Incarnation: 1}, Addr: "a", State: a},
			view.Member{Run: view.Run{ID: "b", Incarnation: 1}, Addr: "b", State: b})
	}

	start("b").Handle(link.ServiceView, func(context.Context, actor.Peer, []byte) ([]byte, error) {
		return membership(2, view.Dead, view.Active).Append(nil), nil
	})
	c := withClient(&clientState{node: start("client"), membership: &view.Holder{}, lifetime: t.Context(), seeds: seeds{source: discovery.Static{}}})
	c.membership.Set(membership(1, view.Active, view.Dead)) // and nobody is at a any more
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()

	for c.membership.Current().Number < 2 && ctx.Err() == nil {
		c.awaitMembership(ctx, 2)
	}

	require.EqualValues(t, 2, c.membership.Current().Number)
}

// Each silo that a client asks has one more connection: it asks one, until that one does not answer as one that serves.
func TestAClientAsksOneSiloForViews(t *testing.T) {
	t.Parallel()
	network := &actor.Network{}
	start := func(addr string) *actor.Node {
		n, err := actor.Start(actor.Config{Network: network, Addr: addr, Silo: addr != "client", Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_ = n.Stop(ctx)
		})
		return n
	}
	var cutOff atomic.Value // the address of the silo that has no lease
	cutOff.Store("")
	var members []view.Member
	for _, addr := range []string{"a", "b", "c"} {
		members = append(members, view.Member{Run: view.Run{ID: view.SiloID(addr), Incarnation: 1}, Addr: addr, State: view.Active})
		start(addr).Handle(link.ServiceView, func(_ context.Context, _ actor.Peer, payload []byte) ([]byte, error) {
			if cutOff.Load() == addr && payload[len(payload)-1] == link.ViewIfLeased {
				return nil, actor.Refuse("no lease")
			}
			return nil, nil
		})
	}
	c := withClient(&clientState{node: start("client"), membership: &view.Holder{}, lifetime: t.Context(), seeds: seeds{source: discovery.Static{}}})
	c.membership.Set(view.Frozen(7, nil, members...))
	asked := c.refreshMembership(link.ViewIfLeased).answered
	require.Len(t, asked, 1)
	for range 10 {
		require.Equal(t, asked, c.refreshMembership(link.ViewIfLeased).answered)
	}

	cutOff.Store(asked[0])
	c.refreshMembership(link.ViewIfLeased)
	require.NotEqual(t, asked[0], c.source.choose(c.membership.Current()), "the search has found a silo with a lease")

	c.source.set("z")
	require.NotEqual(t, "z", c.source.choose(c.membership.Current()), "it is no member any more")
}

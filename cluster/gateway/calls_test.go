package gateway

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Only its id keeps the transaction of a repeated call from committing twice.
func TestARelayedIdempotentCallIsRepeatedOnlyWithAnID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		actorNode, err := actor.Start(actor.Config{Network: &actor.Network{}, Addr: "silo", Silo: true, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		defer func() { require.NoError(t, actorNode.Stop(t.Context())) }()

		to := wire.NewID("test.Desk", "a")
		views := &view.Holder{}
		views.Set(view.Frozen(1, []string{to.Kind()}, view.Member{Run: view.Run{ID: "silo", Incarnation: 1}, Addr: "silo"}))

		attempts := 0
		c := &client{node: &Guest{}, Clients: &Clients{silo: Silo{
			Router: &link.Router{Peers: link.Peers{Node: actorNode, Views: views}, Refresh: func(context.Context, uint64) {}},
			MayUse: func(context.Context, string, uint64) error { return nil },
			ServeCall: func(context.Context, []byte) ([]byte, error) {
				attempts++
				if attempts == 1 {
					return (&link.CallReply{Status: link.StatusUnknown}).Append(nil), nil
				}
				return (&link.CallReply{Status: link.StatusOK}).Append(nil), nil
			},
		}}}

		r := &protocol.Request{To: to}
		r.Method.Idempotent = true
		require.ErrorIs(t, c.call(t.Context(), r).Error, wire.ErrUnknown)
		require.Equal(t, 1, attempts)

		attempts = 0
		r.ID = wire.BlockID{Client: 3, Seq: 7}
		require.NoError(t, c.call(t.Context(), r).Error)
		require.Equal(t, 2, attempts)
	})
}

package operations

import (
	"encoding/json"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/membership"
)

func TestSilosDeleteEventsWithoutASecret(t *testing.T) {
	t.Parallel()

	var s Admin
	s.Self, s.Membership = &identity.Self{}, &membership.Membership{}
	s.Self.Log, s.Administrators.Listen = slog.New(slog.DiscardHandler), "0.0.0.0:7000"

	ask := func(from actor.Peer, request string) link.AdminStatus {
		b, err := s.ServeRecords(t.Context(), from, []byte(request))
		require.NoError(t, err)
		var reply records.Reply
		require.NoError(t, json.Unmarshal(b, &reply))
		return reply.Status
	}
	require.Equal(t, link.AdminLater, ask(actor.Peer{Silo: true}, `{"events":{}}`), "it is admitted, and this silo still joins")
	require.Equal(t, link.AdminDenied, ask(actor.Peer{Silo: true}, `{"list":{}}`))
	require.Equal(t, link.AdminDenied, ask(actor.Peer{}, `{"events":{}}`))
}

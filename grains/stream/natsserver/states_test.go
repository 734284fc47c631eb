package natsserver_test

import (
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func TestStates(t *testing.T) {
	t.Parallel()
	statetest.Run(t, func(t *testing.T) state.Provider {
		c, server := newCluster(), natsserver.New(natsserver.Config{})
		s := c.join(t, "a")
		log, err := server.Open(wire.EventSite{Store: s.name, Addr: s.addr, Dir: s.dir, Members: c.all, Notes: c, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, log.Close(context.Background())) })
		return server.States()
	})
}

func TestStatesWithoutAServer(t *testing.T) {
	t.Parallel()
	_, err := natsserver.New(natsserver.Config{}).States().Load(t.Context(), state.Owner{}, nil)
	require.ErrorContains(t, err, "set Config.Streams to the same")
}

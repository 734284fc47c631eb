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
	statetest.Run(t, func(t *testing.T) state.Provider { return serverOfStates(t).States() })
}

func serverOfStates(t *testing.T) *natsserver.Server {
	c, server := newCluster(), natsserver.New(natsserver.Config{})
	s := c.join(t, "a")
	log, err := server.Open(wire.EventSite{Store: s.name, Addr: s.addr, Dir: s.dir, Members: c.all, Notes: c, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close(context.Background())) })
	return server
}

func TestStatesOutliveTheirConnection(t *testing.T) {
	t.Parallel()
	server, by, f := serverOfStates(t), state.Owner{Grain: statetest.ID("a"), Token: 1}, state.Field{Number: 1}
	version, err := server.States().Save(t.Context(), by, f, state.Record{Value: []byte("first")})
	require.NoError(t, err)
	server.CloseBucket()
	_, err = server.States().Save(t.Context(), by, f, state.Record{Version: version, Value: []byte("second")})
	require.NoError(t, err)
}

func TestStatesWithoutAServer(t *testing.T) {
	t.Parallel()
	_, err := natsserver.New(natsserver.Config{}).States().Load(t.Context(), state.Owner{}, nil)
	require.ErrorContains(t, err, "set Config.Streams to the same")
}

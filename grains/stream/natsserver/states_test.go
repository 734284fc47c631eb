package natsserver_test

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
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
	c := newCluster()
	server := natsserver.New(natsserver.Config{})
	s := c.join(t, "a")
	log, err := server.Open(wire.EventSite{Store: s.name, Addr: s.addr, Dir: s.dir, Members: c.all, Notes: c, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close(context.Background())) })

	return server
}

func TestStatesOutliveTheirConnection(t *testing.T) {
	t.Parallel()

	server := serverOfStates(t)
	by := state.Owner{Grain: statetest.ID("a"), Token: 1}
	f := state.Field{Number: 1}
	version, err := server.States().Save(t.Context(), by, f, state.Record{Value: []byte("first")})
	require.NoError(t, err)
	server.CloseBucket()
	_, err = server.States().Save(t.Context(), by, f, state.Record{Version: version, Value: []byte("second")})
	require.NoError(t, err)
}

// Grains load and save while the servers elect their first leaders, and while they replace one.
func TestStatesWaitForALeader(t *testing.T) {
	t.Parallel()

	c := newCluster()
	all := []*silo{c.join(t, "a"), c.join(t, "b"), c.join(t, "d")}
	c.start(t, all...)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()

	count := func(silos []*silo, has string) {
		var calls sync.WaitGroup
		for _, s := range silos {
			calls.Go(func() {
				by := state.Owner{Grain: statetest.ID(s.name), Token: 1}
				f := state.Field{Number: 1}
				found, err := s.server.States().Load(ctx, by, []state.Field{f})
				if assert.NoError(t, err) && assert.Equal(t, has, string(found[0].Value)) {
					_, err = s.server.States().Save(ctx, by, f, state.Record{Version: found[0].Version, Value: []byte(has + "i")})
					assert.NoError(t, err)
				}
			})
		}

		calls.Wait()
	}

	count(all, "")
	leader := -1
	require.Eventually(t, func() bool {
		leader = slices.IndexFunc(all, func(s *silo) bool { return s.server.LeadsWholeBucket(3) })
		return leader >= 0
	}, time.Minute, 50*time.Millisecond)

	all[leader].stop(t)
	count(slices.Delete(all, leader, leader+1), "i")
}

func TestStatesWithoutAServer(t *testing.T) {
	t.Parallel()
	_, err := natsserver.New(natsserver.Config{}).States().Load(t.Context(), state.Owner{}, nil)
	require.ErrorContains(t, err, "set Config.Streams to the same")
}

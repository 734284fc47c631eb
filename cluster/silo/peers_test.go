package silo

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// withPeerSilos runs f on a cluster of three, and a node that is no silo.
func withPeerSilos(t *testing.T, f func(t *testing.T, runs []*run, client *actor.Node)) {
	withSilosOf(t, Config{}, f)
}

// withSilosOf is withPeerSilos with more settings.
func withSilosOf(t *testing.T, config Config, f func(t *testing.T, runs []*run, client *actor.Node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := NewNetwork()
		silos := make([]*server, 3)
		quiet := slog.New(slog.DiscardHandler)
		var all sync.WaitGroup
		for i := range silos {
			all.Go(func() {
				var err error
				c := config
				c.Network = network
				c.Advertise = fmt.Sprintf("s%d:1", i)
				c.Join = "s0:1,s1:1,s2:1"
				c.Logger = quiet
				silos[i], err = startServer(t.Context(), c)
				assert.NoError(t, err)
			})
		}

		all.Wait()
		require.False(t, t.Failed())
		defer all.Wait()

		var runs []*run
		for _, s := range silos {
			defer all.Go(func() { assert.NoError(t, s.Stop(context.Background())) })
			runs = append(runs, s.serving.Load())
		}

		client, err := actor.Start(actor.Config{Network: network.Messages, Addr: "client:1", Logger: quiet})
		require.NoError(t, err)
		defer client.Stop(context.Background())

		f(t, runs, client)
	})
}

func TestAllSilosHaveOnePeerKey(t *testing.T) {
	withPeerSilos(t, func(t *testing.T, runs []*run, _ *actor.Node) {
		keys := make([][]byte, 12)
		var all sync.WaitGroup
		for i := range keys {
			all.Go(func() {
				var err error
				keys[i], err = runs[i%3].edges.PeerKey(t.Context())
				assert.NoError(t, err)
			})
		}

		all.Wait()
		require.Len(t, keys[0], 32)
		require.NotEqual(t, make([]byte, 32), keys[0])

		for _, key := range keys {
			require.Equal(t, keys[0], key)
		}
	})
}

func TestClientsNeitherReadNorWriteThePeerKey(t *testing.T) {
	withPeerSilos(t, func(t *testing.T, runs []*run, client *actor.Node) {
		_, err := client.Request(t.Context(), runs[0].self.Addr, link.ServicePropose,
			(&link.LeaderRequest{Op: link.OpLoad, Key: ledgers.PeerKeyRecord}).Append(nil))
		require.ErrorContains(t, err, "only silos")

		entry := commit.EncodeEntry(commit.Decision{Writes: []commit.Write{{Key: ledgers.PeerKeyRecord, Value: []byte("known")}}})
		b, err := client.Request(t.Context(), runs[0].self.Addr, link.ServicePropose, (&link.LeaderRequest{Op: link.OpPropose, Entry: entry}).Append(nil))
		require.NoError(t, err)
		reply, err := link.DecodeLeaderReply(b)
		require.NoError(t, err)
		require.Equal(t, link.LeaderDenied, reply.Status, "DecisionDenied must ask checkSiloRecords")
		require.Contains(t, reply.Detail, "only silos write")
	})
}

func TestOnlySilosRelayPeerSignals(t *testing.T) {
	withPeerSilos(t, func(t *testing.T, runs []*run, client *actor.Node) {
		here, there := session.Pipe()
		device := session.New(here, session.Config{})
		silo := session.New(there, session.Config{})
		defer device.Close(nil)
		defer runs[0].edges.PeerPart().Attach(&gateway.Guest{Principal: "alice", Session: silo})()

		received := make(chan string, 2) // all that is sent
		device.HandleNotify(session.ServiceSignal, func(b []byte) error {
			signal, err := peering.DecodeSignal(b)
			received <- signal.Body
			return err
		})

		device.Start()
		silo.Start()
		signal := func(from byte, body string) []byte {
			return peering.Signal{Kind: peering.Hello, From: peering.NodeID{from}, Body: body}.Encode()
		}

		// The other silos have no handler for this, like older ones.
		require.NoError(t, device.Notify(t.Context(), session.ServiceSignal, session.Calls, signal(1, "")))
		synctest.Wait()
		require.NoError(t, client.Notify(runs[0].self.Addr, link.ServiceSignals, append([]byte("\x05alice"), signal(2, "from a client")...)))
		_, err := client.Request(t.Context(), runs[0].self.Addr, link.ServiceView, []byte{0})
		require.NoError(t, err)
		synctest.Wait()
		runs[1].edges.RelaySignal(append([]byte("\x05alice"), signal(3, "from a silo")...))
		require.Equal(t, "from a silo", <-received)
	})
}

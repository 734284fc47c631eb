package silo

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/edges"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/integration/bank"
)

func deviceOf(t *testing.T, s *server) *edge.Node {
	t.Helper()

	n, err := edge.Open(t.Context(), edge.Config{
		Grains: bank.Shared(), Sync: "ws://127.0.0.1/edge",
		Dial: func(context.Context, string) (session.Conn, error) { return s.EdgePipe("alice"), nil },
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })

	return n
}

// A silo of an earlier build would halt at the entry.
func TestChangesOfDevicesWaitForTheLastUpgrade(t *testing.T) {
	t.Parallel()

	ctx := t.Context()
	s, err := startServer(ctx, Config{Grains: bank.Grains(), Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	defer s.Stop(ctx)

	n := deviceOf(t, s)
	func() {
		mu := inside[sync.Mutex](s.run.membership, "format", "mu")
		newest := inside[atomic.Int64](s.run.membership, "format", "newest")
		mu.Lock() // so that it is not counted again
		defer mu.Unlock()
		defer newest.Store(newest.Swap(versions.FormatOfDevices - 1))

		require.NoError(t, bank.Sent.At(n, "a").Add(ctx, 1))
		require.Eventually(t, func() bool {
			pending := n.Pending()
			return len(pending) == 1 && pending[0].Waits == edges.ErrOldSilos.Error()
		}, time.Minute, time.Millisecond)
	}()

	require.NoError(t, n.Flush(ctx))
	require.Empty(t, n.Refused())
}

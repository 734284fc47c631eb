package silo

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// A ledger's leader adds a silo, and removes it before any entry has arrived there. Lists and feeds would wait for that replica.
func TestAReplicaThatWasDroppedAtOnceIsClosed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const all, ledger, version = "a:1,b:1,c:1,d:1", 1, 1
		network := NewNetwork()
		silos := make([]*server, 4)
		var starts sync.WaitGroup
		for i, addr := range strings.Split(all, ",") {
			starts.Go(func() {
				s, err := startServer(t.Context(), Config{
					Advertise:      addr,
					Join:           all,
					Ledgers:        2,
					LedgerReplicas: 3,
					Network:        network,
					Logger:         slog.New(slog.DiscardHandler),
				})

				silos[i] = s
				if assert.NoError(t, err) {
					t.Cleanup(func() { _ = s.Stop(context.Background()) })
				}
			})
		}

		starts.Wait()
		require.False(t, t.Failed())
		time.Sleep(10 * time.Second)
		at := slices.IndexFunc(silos, func(s *server) bool { return s.run.ledgers.Replica(ledger) == nil })
		stray, other := silos[at].run, silos[(at+1)%len(silos)].run
		for range 2 {
			before := stray.ledgers.Arrivals()
			require.NoError(t, other.self.Peers.With(link.ServiceRecall).Notify(stray.self.ID, []byte{ledger, version}))
			time.Sleep(10 * time.Second)
			require.Greater(t, stray.ledgers.Arrivals(), before, "it was opened")
			require.True(t, stray.ledgers.Replica(ledger) == nil, "it is still open")
		}
	})
}

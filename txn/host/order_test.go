package host

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestADecisionWaitsForThoseThatItHasRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var order Order
		var queued []uint64
		ledger, key := commit.NewLedger(commit.Config{}), commit.StateKey{Grain: wire.NewID("k", "x"), State: 1}
		submit := func(seq uint64) {
			d := commit.Decision{Attempt: commit.Attempt{ID: commit.ID{Client: 1, Seq: seq}, N: 1}, Reads: []commit.Read{{Key: key}}, Writes: []commit.Write{{Key: key}}}
			if seq > 1 {
				d.Reads[0].Version = commit.Attempt{ID: commit.ID{Client: 1, Seq: seq - 1}, N: 1}
			}
			order.Submit(t.Context(), ledger, commit.EncodeEntry(d), func() { queued = append(queued, seq) })
		}
		began := time.Now()
		var wg sync.WaitGroup
		for _, seq := range []uint64{3, 2, 1} {
			wg.Go(func() { submit(seq) })
			synctest.Wait()
		}
		wg.Wait()
		submit(4)
		require.Zero(t, time.Since(began))
		submit(6) // 5 never comes
		require.Equal(t, orderTime, time.Since(began))
		require.Equal(t, []uint64{1, 2, 3, 4, 6}, queued)
		require.Empty(t, order.awaited)
	})
}

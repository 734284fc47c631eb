package main

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/life/internal/shop"
)

// So many events fail that the progress of their method names the key, and so do dead letters.
func TestErasedEventsLeaveTheLedger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnDisks(t, silo.Config{})
		const events = 1100
		for _, p := range []person{ada, bob} {
			require.NoError(t, shop.GetWorker(c.silos[0], p.key).Plan(t.Context(), shop.Job{Fault: shop.Fails}))
			for range events {
				require.NoError(t, shop.Parcels.At(c.silos[0], p.key).Publish(t.Context(), shop.Sale{Padding: []byte(p.name)}))
			}
		}

		time.Sleep(2 * time.Second)
		require.Len(t, c.search("data", ada.key, ada.name), 2)

		done, err := c.erase(ada.keys("parcels", "Worker"))
		require.ErrorIs(t, err, cluster.ErrNotErased)
		require.Len(t, done.Remains, 1)
		require.Contains(t, done.Remains[0], "files of their provider")
		require.Equal(t, events, done.Deleted[0])
		require.Empty(t, c.search("data", ada.key, ada.name))
		require.Len(t, c.search("data", bob.key, bob.name), 2)
	})
}

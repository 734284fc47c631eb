package main

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// Each silo is killed amid purchases, and restarts at once. A fourth logs how the killed runs leave the membership. On a busy
// machine the lease may run out first, so there are further tries.
func TestARestartedSiloReplacesItsKilledRun(t *testing.T) {
	ctx := t.Context()
	c, err := openStore(ctx, t.TempDir())
	require.NoError(t, err)
	defer c.close()

	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()

	witness, err := silo.Start(ctx, silo.Config{
		Grains: append(shop.Grains(), Grains()...), Listen: porttest.Addr(t), Join: c.Silos[0].Ready, DataDir: t.TempDir(),
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	require.NoError(t, err)
	defer witness.Stop(ctx)

	const buyers, onSale = 16, 4
	var bought, tried atomic.Int64
	var buying sync.WaitGroup
	defer buying.Wait()

	open, end := context.WithCancel(ctx)
	defer end()

	for i := range buyers {
		buying.Go(func() {
			for backoff.Sleep(open, time.Millisecond) {
				tried.Add(1)
				if _, err := shop.GetWallet(c.client, shop.WalletID(i)).Buy(ctx, shop.ItemID(i%onSale)); err == nil {
					bought.Add(1)
				}
			}
		})
	}

	var said []byte
	for try := 0; try < silos || !strings.Contains(string(said), "has crashed and restarts"); try++ {
		require.Less(t, try, 3*silos, "%s", said)
		require.NoError(t, c.depositInAll(ctx))
		c.Silos[try%silos].Kill()
		require.NoError(t, c.Restart(ctx, try%silos))
		said, err = os.ReadFile(log.Name())
		require.NoError(t, err)
	}

	end()
	buying.Wait()

	var paid, sold int64
	for i := range buyers {
		purse, err := shop.GetWallet(c.client, shop.WalletID(i)).Purse(ctx)
		require.NoError(t, err)
		paid += purse.Orders
	}

	for i := range onSale {
		stock, err := shop.GetItem(c.client, shop.ItemID(i)).Stock(ctx)
		require.NoError(t, err)
		sold += stock.Sold
	}

	t.Logf("%d purchases tried, %d acknowledged, %d paid", tried.Load(), bought.Load(), paid)
	require.Equal(t, paid, sold)
	require.IsNonDecreasing(t, []int64{1, bought.Load(), paid, tried.Load()})
}

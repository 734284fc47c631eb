package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
)

// A fourth silo logs how the killed run has left the membership. On a busy machine the lease may win, so there are several tries.
func TestARestartedSiloReplacesItsKilledRun(t *testing.T) {
	ctx := t.Context()
	c, err := openRestarts(ctx, t.TempDir())
	require.NoError(t, err)
	defer c.close()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer log.Close()
	witness, err := silo.Start(ctx, silo.Config{
		Grains: append(shop.Grains(), Grains()...), Listen: porttest.Addr(t), Join: c.silos[0].Ready, DataDir: t.TempDir(),
		Logger: slog.New(slog.NewTextHandler(log, nil)),
	})
	require.NoError(t, err)
	defer witness.Stop(ctx)

	var said []byte
	for try := int64(1); !strings.Contains(string(said), "has crashed and restarts"); try++ {
		require.Less(t, try, int64(6), "%s", said)
		c.silos[0].Kill()
		require.NoError(t, c.start(ctx, 0))
		require.NoError(t, c.depositInAll(ctx))
		for i := range restartWallets {
			purse, err := shop.GetWallet(c.client, shop.WalletID(i)).Purse(ctx)
			require.NoError(t, err)
			require.GreaterOrEqual(t, purse.Balance, deposit+try)
		}
		said, err = os.ReadFile(log.Name())
		require.NoError(t, err)
	}
}

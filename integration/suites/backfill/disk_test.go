package backfill

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

// The cache has room for about 16 states. They go through kills, a migration, a backup, and a restore with other ledgers.
func TestStatesLargerThanTheCache(t *testing.T) {
	t.Parallel()
	const purses = 120
	for _, ledgers := range []int{0, 3} {
		t.Run(fmt.Sprint(ledgers, " ledgers"), func(t *testing.T) {
			dir := t.TempDir()
			run(t, silo.Config{DataDir: dir, StateCache: 4000, Ledgers: ledgers}, first, func(t *testing.T, c tested) {
				time.Sleep(5 * time.Second) // the silos note the cluster's format
				c.fill(purses, Transactional, Durable, Journal)
				time.Sleep(5 * time.Second)

				for i := range 3 {
					tables, err := filepath.Glob(filepath.Join(c.rig.Configs[i].DataDir,
						map[int]string{0: "log", 3: "ledger-1"}[ledgers], "snapshots/*/files/*.sst"))
					require.NoError(t, err)
					require.NotEmpty(t, tables)

					c.Kill(i)
					c.replace(second, nil, i)
				}

				c.await(IsDone)
				c.replace(third, nil)
				c.has(purses, filled, Transactional, Durable, Journal)

				_, err := c.Backup(t.Context(), filepath.Join(dir, "backup"), cluster.BackupOptions{})
				require.NoError(t, err)
				alone := c.rig.Configs[0]
				alone.Network = silo.NewNetwork()
				alone.Join = ""
				alone.DataDir = filepath.Join(dir, "restored")
				alone.Grains = third.Kinds()
				alone.Ledgers = 3 - ledgers
				_, err = cluster.RestoreBackup(filepath.Join(dir, "backup"), alone.DataDir)
				require.NoError(t, err)

				for range 2 {
					s, err := silo.Start(t.Context(), alone)
					require.NoError(t, err)
					tested{&Cluster{silos: [3]*silo.Silo{s}}, t}.has(purses, filled, Transactional, Durable, Journal)
					require.NoError(t, s.Stop(t.Context()))
					require.NoDirExists(t, filepath.Join(alone.DataDir, "states"))
				}
			})
		})
	}
}

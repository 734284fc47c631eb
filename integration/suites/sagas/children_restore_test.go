package sagas

import (
	"context"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/txn"
)

func TestDescendantsKeepTheirKeysAfterARestore(t *testing.T) {
	grandchild := txn.Saga("grandchild", payStep.After(time.Second))
	child := txn.Saga("child", brood(grandchild, 2, 1), payStep)
	parent := txn.Saga("parent", brood(child, 2, 1).BackTo("child", fewerThan(4)))
	const payments = 2 * 2 * (2 + 1) // rounds, children, and a child with its own children

	old := t.TempDir()
	backup := t.TempDir()
	restored := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		quiet := slog.New(slog.DiscardHandler)
		b := &bench{world: newWorld(), t: t}
		start := func(dir string, network *silo.Network) *silo.Silo {
			s, err := silo.Start(ctx, silo.Config{Grains: b.build(parent, child, grandchild), Advertise: "a:1", Network: network, DataDir: dir, Logger: quiet})
			require.NoError(t, err)
			return s
		}
		finish := func(s *silo.Silo) {
			_, err := b.wait(parent.At(s, "p"))
			require.NoError(t, s.Stop(context.Background()))
			require.NoError(t, err)
		}

		network := silo.NewNetwork()
		s := start(old, network)
		require.NoError(t, parent.At(s, "p").Start(ctx, Trip{}))
		time.Sleep(500 * time.Millisecond)

		operator, err := cluster.Operate(ctx, cluster.Config{Silos: "a:1", Listen: "operator:1", Network: network.Messages, Logger: quiet}, "")
		require.NoError(t, err)
		_, err = operator.Backup(ctx, backup, cluster.BackupOptions{})
		require.NoError(t, err)
		require.NoError(t, operator.Close())

		finish(s)
		require.Len(t, b.keys, payments, "each payment has its own key")
		keys := maps.Clone(b.keys)
		clear(b.keys)

		_, err = cluster.RestoreBackup(backup, restored)
		require.NoError(t, err)
		finish(start(restored, silo.NewNetwork()))
		require.Equal(t, keys, b.keys)
	})
}

func TestChildrenOfARunWithAReusedIDHaveNewKeys(t *testing.T) {
	child := txn.Saga("child", payStep)
	parent := txn.Saga("parent", brood(child, 2, 2))

	with(t, 1, sagas{parent, child}, func(t *testing.T, b *bench) {
		for range 2 {
			run := b.start(parent, "p", Trip{})
			_, err := b.wait(run)
			require.NoError(t, err)
			require.NoError(t, run.Delete(t.Context()))
		}
		require.Len(t, b.keys, 4)
	})
}

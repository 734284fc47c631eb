package features

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
)

func TestARestoreKeepsZerosReferencesAndEncodedTypes(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	ctx := t.Context()
	quiet := slog.New(slog.DiscardHandler)
	start := func(dir string, network *silo.Network) *silo.Silo {
		s := must(silo.Start(ctx, silo.Config{
			Grains: Grains(new(Notes)), Advertise: "a:1", Join: "a:1", Network: network,
			DataDir: filepath.Join(root, dir), Logger: quiet, Lease: 10 * time.Second,
		}))
		t.Cleanup(func() { _ = s.Stop(context.Background()) })

		return s
	}

	network := silo.NewNetwork()
	first := start("first", network)
	must(GetAccount(first, "empty").Add(ctx, -Opening))
	require.NoError(t, GetAccount(first, "empty").Set(ctx, 0))
	must(GetAccount(first, "closed").Add(ctx, 1))
	must(GetAccount(first, "closed").Close(ctx))
	require.NoError(t, GetBook(first, "mine").Keep(ctx, contacts(first)))
	require.NoError(t, GetTill(first, "a").Keep(ctx, invoice()))

	operator := must(cluster.Operate(ctx, cluster.Config{Silos: "a:1", Listen: "operator:1", Network: network.Messages, Logger: quiet}, ""))
	defer operator.Close()

	backup := filepath.Join(root, "backup")
	must(operator.Backup(ctx, backup, cluster.BackupOptions{}))
	must(cluster.RestoreBackup(backup, filepath.Join(root, "second")))

	second := start("second", silo.NewNetwork())
	require.Zero(t, must(GetAccount(second, "empty").Balance(ctx)))
	require.Zero(t, must(GetAccount(second, "empty").Settings(ctx)))
	require.EqualValues(t, Opening, must(GetAccount(second, "closed").Balance(ctx)))
	require.Equal(t, namesOfContacts, must(GetBook(second, "mine").Names(ctx)))
	require.Equal(t, invoice(), must(GetTill(second, "a").Kept(ctx)))
}

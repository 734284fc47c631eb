package streams

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// keptIn is a server with a directory, for a silo in memory.
type keptIn string

func (dir keptIn) Open(at wire.EventSite) (wire.EventLog, error) {
	at.Dir = string(dir)
	return natsserver.New(natsserver.Config{}).Open(at)
}

// The silo's server does not start, because a file is missing. Only a partial backup goes on without the events.
func TestABackupWhileTheServersDoNotServe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		dir := t.TempDir()
		network := silo.NewNetwork()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "1.files"), []byte(`["jetstream/$G/streams/streams_sales/msgs/1.blk"]`), 0o600))
		s, err := silo.Start(ctx, silo.Config{
			Grains:    market.Grains(),
			Advertise: "a:1",
			Network:   network,
			Streams:   keptIn(dir),
			Logger:    slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		defer stop(s)
		operator, err := cluster.Operate(ctx, cluster.Config{
			Silos:   "a:1",
			Listen:  "operator:1",
			Network: network.Messages,
			Logger:  slog.New(slog.DiscardHandler),
		}, "")
		require.NoError(t, err)
		defer operator.Close()

		to := filepath.Join(t.TempDir(), "backup")
		_, err = operator.Backup(ctx, to, cluster.BackupOptions{})
		require.ErrorContains(t, err, "1.blk")
		require.NoDirExists(t, to)

		b, err := operator.Backup(ctx, to, cluster.BackupOptions{Partial: true})
		require.NoError(t, err)
		require.False(t, b.HasStreams())
		_, err = cluster.RestoreBackup(to, filepath.Join(t.TempDir(), "data"))
		require.NoError(t, err)
	})
}

package silo_test

import (
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// One silo resumes before another has captured its data, and a transaction's change to a variable on the first silo reaches the
// second. The backup has that transaction either completely or not at all, because the silos capture again.
func TestABackupHasNoHalfOfABlock(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	quiet := slog.New(slog.DiscardHandler)
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		network := silo.NewNetwork()
		silos := make([]*silo.Silo, 2)
		var starts sync.WaitGroup
		for i, addr := range []string{"a:1", "b:1"} {
			starts.Go(func() {
				var err error
				silos[i], err = silo.Start(ctx, silo.Config{Grains: bank.Grains(), Advertise: addr, Join: "a:1,b:1", Network: network, Logger: quiet})
				if err != nil {
					t.Error(err)
				}
			})
		}

		starts.Wait()
		require.False(t, t.Failed())
		defer stopBacked(t, silos)

		pay := func() error {
			_, err := bank.GetAccount(silos[1], "alice").Transfer(ctx, "bob", 1, "note")
			return err
		}

		_, err := bank.GetAccount(silos[1], "alice").Deposit(ctx, 1_000_000)
		require.NoError(t, err)
		require.NoError(t, pay())

		operator, err := cluster.Operate(ctx, cluster.Config{Silos: "b:1", Listen: "operator:1", Network: network.Messages, Logger: quiet}, "")
		require.NoError(t, err)
		defer operator.Close()

		late := []time.Duration{1500 * time.Millisecond, time.Second} // to hold the ledger, and to capture
		network.Messages.Tamper(func(from, to string, s actor.Service) (drop bool, delay time.Duration) {
			if from == "operator:1" && to == "a:1" && s == link.ServiceBackup && len(late) > 0 {
				delay = late[0]
				late = late[1:]
			}
			return false, delay
		})

		done := make(chan struct{})
		var paying sync.WaitGroup
		paying.Go(func() {
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()

			for {
				select {
				case <-tick.C:
					if err := pay(); err != nil {
						t.Error(err)
						return
					}
				case <-done:
					return
				}
			}
		})

		_, err = operator.Backup(ctx, filepath.Join(root, "backup"), cluster.BackupOptions{})
		close(done)
		paying.Wait()
		require.NoError(t, err)
		require.Empty(t, late)
	})

	_, err := cluster.RestoreBackup(filepath.Join(root, "backup"), filepath.Join(root, "data"))
	require.NoError(t, err)
	ctx := within(t, time.Minute)
	restored, err := silo.Start(ctx, silo.Config{
		Grains:    bank.Grains(),
		Advertise: "a:1",
		Network:   silo.NewNetwork(),
		DataDir:   filepath.Join(root, "data"),
		Logger:    quiet,
	})
	require.NoError(t, err)
	defer stopBacked(t, []*silo.Silo{restored})

	received, err := bank.GetAccount(restored, "bob").Balance(ctx)
	require.NoError(t, err)
	sent, err := bank.Sent.At(restored, "alice").Value(ctx)
	require.NoError(t, err)
	require.EqualValues(t, received, sent)
}

func TestASlowBackupKeepsItsCaptures(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		network := silo.NewNetwork()
		silos := startBacked(t, network, []string{"a:1", "b:1"}, func(string) string { return "" })
		defer stopBacked(t, silos)

		config := cluster.Config{Silos: "a:1", Listen: "operator:1", Network: network.Messages, Logger: slog.New(slog.DiscardHandler)}
		operator, err := cluster.Operate(t.Context(), config, "")
		require.NoError(t, err)
		defer operator.Close()

		slow := sync.OnceFunc(func() { time.Sleep(150 * time.Second) }) // simulated
		_, err = operator.Backup(t.Context(), filepath.Join(root, "backup"), cluster.BackupOptions{Progress: func(int64) { slow() }})
		require.NoError(t, err)
	})
}

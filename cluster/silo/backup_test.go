package silo_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/saved"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
)

// startBacked starts silos in one network, of whose addresses all know the whole list.
func startBacked(t *testing.T, network *silo.Network, addrs []string, dir func(addr string) string) []*silo.Silo {
	t.Helper()

	silos := make([]*silo.Silo, len(addrs))
	errs := make([]error, len(addrs))
	var starts sync.WaitGroup
	ctx := within(t, time.Minute)
	for i, addr := range addrs {
		starts.Go(func() {
			silos[i], errs[i] = silo.Start(ctx, silo.Config{
				Grains: theatre.Grains(), Advertise: addr, Join: strings.Join(addrs, ","),
				Network: network, DataDir: dir(addr), Logger: slog.New(slog.DiscardHandler),
				Lease: 10 * time.Second, // on a disk that is busy it takes seconds to renew one
			})
		})
	}

	starts.Wait()
	require.NoError(t, errors.Join(errs...))
	return silos
}

func stopBacked(t *testing.T, silos []*silo.Silo) {
	var stops sync.WaitGroup
	for _, s := range silos {
		stops.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
			defer cancel()
			_ = s.Stop(ctx) // its result does not matter here
		})
	}

	stops.Wait()
}

// A backup that is taken of three silos during payments is restored as a new cluster. The new cluster has all coins, the changes
// that transactions made to variables agree with their changes to purses, and it continues to work.
func TestABackupUnderLoadIsRestored(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	network := silo.NewNetwork()
	addrs := []string{"a:1", "b:1", "c:1"}
	silos := startBacked(t, network, addrs, func(addr string) string { return filepath.Join(root, addr[:1]) })
	defer stopBacked(t, silos)

	ctx := within(t, 3*time.Minute)
	require.NoError(t, theatre.Found(ctx, silos[0]))

	operator, err := cluster.Operate(ctx, cluster.Config{
		Silos:   "a:1",
		Listen:  "operator:1",
		Network: network.Messages,
		Logger:  slog.New(slog.DiscardHandler),
	}, "")
	require.NoError(t, err)
	defer operator.Close()

	var loads []*theatre.Load
	for i, s := range silos {
		loads = append(loads, theatre.NewLoad(grains.Caller(s), addrs[i][:1]))
	}

	paying := func() {
		calls := loads[0].Calls.Load()
		require.Eventually(t, func() bool { return loads[0].Calls.Load() > calls+100 }, time.Minute, 10*time.Millisecond)
	}

	paying()
	var taken []*cluster.Backup
	for _, name := range []string{"first", "second"} {
		b, err := operator.Backup(ctx, filepath.Join(root, name), cluster.BackupOptions{})
		require.NoError(t, err)
		taken = append(taken, b)
		paying()
	}

	for _, l := range loads {
		require.Empty(t, l.Stop())
	}

	require.Greater(t, taken[1].Position, taken[0].Position)

	for i, name := range []string{"first", "second"} {
		verified, err := cluster.VerifyBackup(filepath.Join(root, name))
		require.NoError(t, err)
		require.Equal(t, taken[i], verified)
	}

	again := filepath.Join(root, "again")
	_, err = cluster.RestoreBackup(filepath.Join(root, "second"), filepath.Join(again, "a"))
	require.NoError(t, err)
	elsewhere := silo.NewNetwork()
	restored := startBacked(t, elsewhere, addrs, func(addr string) string { return filepath.Join(again, addr[:1]) })
	defer stopBacked(t, restored)

	for _, s := range restored {
		require.NoError(t, theatre.Audit(ctx, s))
	}

	report, err := cluster.Inspect(ctx, cluster.Config{
		Silos:   "b:1",
		Listen:  "visitor:1",
		Network: elsewhere.Messages,
		Logger:  slog.New(slog.DiscardHandler),
	}, cluster.Inspection{})
	require.NoError(t, err)
	require.Len(t, report.Silos, 3)
	require.NotEqual(t, taken[1].Cluster, report.Cluster)
	require.NoDirExists(t, filepath.Join(again, "a", "restore"))

	// It goes on where the backup was.
	l := theatre.NewLoad(grains.Caller(restored[1]), "later")
	require.Eventually(t, func() bool { return l.Calls.Load() > 100 }, time.Minute, 10*time.Millisecond)
	require.Empty(t, l.Stop())
	require.NoError(t, theatre.Audit(ctx, restored[2]))
}

// Silos have joined and left a cluster, before and after the backup, so that its views have high numbers. The cluster that is
// bootstrapped from the backup loads and saves the states of grains, both in the ledger and in a store that has outlived the
// backup.
func TestSavedStateIsRestored(t *testing.T) {
	t.Parallel()
	for name, states := range map[string]state.Provider{"in the ledger": nil, "elsewhere": new(state.Memory)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			root := t.TempDir()
			network := silo.NewNetwork()
			ctx := within(t, 2*time.Minute)
			run := func(network *silo.Network, dir, from, to string, more func()) {
				s, err := silo.Start(ctx, silo.Config{
					Grains: saved.Grains(), States: states, Advertise: "a:1", Network: network,
					DataDir: filepath.Join(root, dir), Logger: slog.New(slog.DiscardHandler),
				})
				require.NoError(t, err)
				before, err := saved.GetProfile(s, "ann").Move(ctx, saved.Address{City: to})
				require.NoError(t, err)
				require.Equal(t, from, before.City)

				more()
				require.NoError(t, s.Stop(ctx))
			}

			for range 5 {
				run(network, "old", "", "", func() {})
			}

			run(network, "old", "", "Rome", func() {
				operator, err := cluster.Operate(ctx, cluster.Config{
					Silos:   "a:1",
					Listen:  "operator:1",
					Network: network.Messages,
					Logger:  slog.New(slog.DiscardHandler),
				}, "")
				require.NoError(t, err)
				defer operator.Close()

				_, err = operator.Backup(ctx, filepath.Join(root, "backup"), cluster.BackupOptions{})
				require.NoError(t, err)
			})

			run(network, "old", "Rome", "Rome", func() {})
			_, err := cluster.RestoreBackup(filepath.Join(root, "backup"), filepath.Join(root, "new"))
			require.NoError(t, err)
			elsewhere := silo.NewNetwork()
			run(elsewhere, "new", "Rome", "Oslo", func() {})
			run(elsewhere, "new", "Oslo", "Rome", func() {})
		})
	}
}

// A backup has a variable of each kind whole, and one that was damaged is refused.
func TestABackupIsRestoredWholeOrNotAtAll(t *testing.T) {
	t.Parallel()

	root := t.TempDir()
	network := silo.NewNetwork()
	silos := startBacked(t, network, []string{"a:1"}, func(string) string { return "" })
	defer stopBacked(t, silos)

	ctx := within(t, time.Minute)
	require.NoError(t, theatre.Write(ctx, silos[0]))

	operator, err := cluster.Operate(ctx, cluster.Config{
		Silos:   "a:1",
		Listen:  "operator:1",
		Network: network.Messages,
		Logger:  slog.New(slog.DiscardHandler),
	}, "")
	require.NoError(t, err)
	defer operator.Close()

	dir := filepath.Join(root, "backup")
	_, err = operator.Backup(ctx, dir, cluster.BackupOptions{})
	require.NoError(t, err)
	_, err = operator.Backup(ctx, dir, cluster.BackupOptions{})
	require.ErrorContains(t, err, "is not empty: name a new directory")

	for _, name := range []string{"ledger", "variables"} {
		path := filepath.Join(dir, name)
		whole, err := os.ReadFile(path)
		require.NoError(t, err)
		flipped := append([]byte(nil), whole...)
		flipped[len(flipped)/2] ^= 1
		require.NoError(t, os.WriteFile(path, flipped, 0o600))

		_, err = cluster.RestoreBackup(dir, filepath.Join(root, "damaged"))
		require.ErrorContains(t, err, "is not a complete backup: "+name)
		require.NoError(t, os.WriteFile(path, whole, 0o600))
	}

	_, err = cluster.RestoreBackup(dir, filepath.Join(root, "whole"))
	require.NoError(t, err)
	restored := startBacked(t, silo.NewNetwork(), []string{"b:1"}, func(string) string { return filepath.Join(root, "whole") })
	defer stopBacked(t, restored)

	require.NoError(t, errors.Join(theatre.Read(ctx, restored[0]), theatre.Touch(ctx, restored[0]), theatre.Read(ctx, restored[0])))
}

package silo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/backup"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	grainstate "github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/state/local"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
)

func aloneOn(on *Disk) Config {
	return Config{Grains: bank.Grains(), Network: NewNetwork(), Advertise: "a:1", Ledgers: 2, Disk: on, DataDir: "data", Logger: slog.New(slog.DiscardHandler)}
}

// pathsBelow returns all files and directories below a directory.
func pathsBelow(t *testing.T, on disk.FS, dir string) (all []string) {
	names, err := on.List(dir)
	require.NoError(t, err)

	for _, name := range slices.Sorted(slices.Values(names)) {
		path := on.PathJoin(dir, name)
		info, err := on.Stat(path)
		require.NoError(t, err)
		all = append(all, path)
		if info.IsDir() {
			all = append(all, pathsBelow(t, on, path)...)
		}
	}

	return all
}

// putBack copies a file or a directory from one disk to another.
func putBack(t *testing.T, from, to disk.FS, path string) {
	info, err := from.Stat(path)
	require.NoError(t, err)
	if !info.IsDir() {
		b, err := disk.Read(from, path, math.MaxInt32)
		require.NoError(t, err)
		require.NoError(t, errors.Join(disk.MakeDir(to, to.PathDir(path)), disk.Replace(to, path, b)))
		return
	}

	for _, below := range pathsBelow(t, from, path) {
		putBack(t, from, to, below)
	}
}

// Each file and each directory of the only silo is deleted in turn, after a power cut. The silo has all that it has
// acknowledged, or refuses to start. The refusal destroys nothing: with the file the silo starts again.
func TestAnyFileIsMissing(t *testing.T) {
	t.Parallel()

	const rounds, accounts = 3, 6
	account := func(n int) bank.AccountID { return bank.AccountID(fmt.Sprint("account-", n)) }
	whole := NewDisk()
	synctest.Test(t, func(t *testing.T) {
		for round := range rounds { // each start moves the variables into a table
			s, err := startServer(t.Context(), aloneOn(whole))
			require.NoError(t, err)

			for n := range accounts {
				_, err := bank.GetAccount(s, account(n)).Deposit(t.Context(), 1)
				require.NoError(t, err)
			}

			require.NoError(t, bank.Journal.At(s, "alice").Add(t.Context(), fmt.Sprint(round)))
			if round == rounds-1 {
				whole = whole.CutPower(0, 1)
			} else {
				for _, log := range s.run.ledgers.Logs() {
					require.NoError(t, log.Snapshot())
				}
			}

			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			_ = s.Stop(ctx) // the last has no power
			cancel()
		}
	})

	hasAll := func(t *testing.T, s *server) {
		defer func() { require.NoError(t, s.Stop(t.Context())) }()

		for n := range accounts {
			balance, err := bank.GetAccount(s, account(n)).Balance(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, rounds, balance)
		}

		notes, err := bank.Journal.At(s, "alice").Len(t.Context())
		require.NoError(t, err)
		require.Equal(t, rounds, notes)
	}

	paths := pathsBelow(t, whole.files, "data")
	for _, kind := range []string{"variables/*.log", "variables/*.sst", "ledger-2/raft/*.wal", "views/snapshots/*/state.bin", "log/store.json"} {
		require.True(t, slices.ContainsFunc(paths, func(path string) bool {
			is, _ := filepath.Match(filepath.Join("data", kind), path)
			return is
		}), kind)
	}

	for _, path := range paths {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Hour) // each bubble begins at the same time
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()

				on := whole.CutPower(100, 1) // a copy
				require.NoError(t, on.files.RemoveAll(path))
				s, err := startServer(ctx, aloneOn(on))
				if err != nil {
					t.Log(err)
					require.True(t, errors.As(err, new(*consensus.Damaged)) || errors.As(err, new(*variablehost.StoreError)))
					require.ErrorContains(t, err, "keep the directory")

					putBack(t, whole.files.(*disk.Memory).MemFS, on.files, path)
					s, err = startServer(ctx, aloneOn(on))
					require.NoError(t, err)
				}

				hasAll(t, s)
			})
		})
	}
}

func TestAPartOfABackupFoundsNoCluster(t *testing.T) {
	t.Parallel()

	c := aloneOn(nil)
	c.DataDir = t.TempDir()
	require.NoError(t, os.Mkdir(backup.Pending(c.DataDir), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(backup.Pending(c.DataDir), backup.Ledger), []byte("all the money"), 0o600))
	_, err := startServer(t.Context(), c)
	require.ErrorContains(t, err, "holds a part of a backup")
}

// The server of streams writes past the silo, and its directory may be on a disk of its own.
func TestTheDiskOfStreamsStalls(t *testing.T) {
	t.Parallel()

	c := aloneOn(NewDisk())
	c.DiskTimeout = time.Second
	require.NoError(t, disk.MakeDir(c.Disk.files, "data/streams"))
	defer c.Disk.Stall("data/streams", disk.Syncs)()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	require.ErrorContains(t, Run(ctx, c), "sync data/streams/probe")
}

// A silo that is being drained waits for a lock whose holder waits for the disk.
func TestStopDoesNotWaitForADrainThatHasStalled(t *testing.T) {
	t.Parallel()

	c := aloneOn(NewDisk())
	c.DiskTimeout = time.Second
	s, err := startServer(t.Context(), c)
	require.NoError(t, err)
	offers := inside[sync.Mutex](s.run.undeclared, "mu")
	offers.Lock()
	defer offers.Unlock()

	s.requestDrain()
	defer c.Disk.Stall("data", disk.Syncs)()

	require.ErrorAs(t, <-s.Failed(), new(*disk.Stalled))
	require.ErrorAs(t, s.Stop(t.Context()), new(*disk.Stalled))
}

// It replaces disk.OS, so no other test runs meanwhile.
func TestTheDiskOfLocalStatesStalls(t *testing.T) {
	dir := t.TempDir()
	stalling := disk.NewStalling(disk.NewMemory())
	machine := disk.OS
	disk.OS = stalling
	states, err := local.Open(dir)
	disk.OS = machine
	require.NoError(t, err)

	s, err := startServer(t.Context(), Config{
		Grains:      bank.Grains(),
		States:      states,
		DiskTimeout: 300 * time.Millisecond,
		Logger:      slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer stalling.Stall(dir, disk.Syncs)()

	_, err = states.Save(t.Context(), grainstate.Owner{Grain: wire.NewID("a.Kind", "a"), Silos: 1},
		grainstate.Field{Number: 1}, grainstate.Record{Value: []byte("a")})
	require.ErrorAs(t, err, new(*disk.Stalled))

	failed, _ := errors.AsType[*consensus.DiskFailed](<-s.Failed())
	require.NotNil(t, failed)
	require.Equal(t, dir, failed.Dir)

	_ = s.Stop(t.Context()) // it may have closed all in time
	require.ErrorAs(t, states.Close(), new(*disk.Stalled))
}

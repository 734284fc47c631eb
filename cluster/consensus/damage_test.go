package consensus

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// fullDisk is a file system that can be full: nothing is made or grows then.
type fullDisk struct {
	disk.FS
	full atomic.Bool
}

func newFullDisk() *fullDisk {
	d := &fullDisk{}
	d.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		switch op.Kind {
		case errorfs.OpCreate, errorfs.OpMkdirAll, errorfs.OpFileWrite, errorfs.OpFileWriteAt:
			if d.full.Load() {
				return syscall.ENOSPC
			}
		}

		return nil
	}))

	return d
}

// onDisks gives the replicas of a trio disks, and tells what ends them.
func onDisks(t testing.TB, n int, tweak func(*Config)) (*trio, []*fullDisk, []chan error) {
	disks := make([]*fullDisk, n)
	fatal := make([]chan error, n)
	for i := range n {
		disks[i] = newFullDisk()
		fatal[i] = make(chan error, 1)
	}

	return newTrio(t, n, func(c *Config) {
		i := int(c.Self.ID[len(c.Self.ID)-1] - '0')
		c.Dir = "data"
		c.FS = disks[i]
		c.Fatal = func(err error) { fatal[i] <- err }

		if tweak != nil {
			tweak(c)
		}
	}), disks, fatal
}

func requireFailed(t *testing.T, fatal <-chan error) {
	t.Helper()
	select {
	case err := <-fatal:
		require.ErrorAs(t, err, new(*DiskFailed))
		require.ErrorIs(t, err, syscall.ENOSPC)
		require.ErrorContains(t, err, "make room on it, and start this silo again")
	case <-time.After(patienceOfTests):
		require.Fail(t, "nobody was told that the disk is full")
	}
}

// A full disk stops only the replica that uses it, with an error. Once there is free space, that replica resumes where it
// stopped.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	for _, leads := range []bool{false, true} {
		t.Run(fmt.Sprint("leader ", leads), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, disks, fatal := onDisks(t, 3, nil)
				l := c.leader()
				victim := l
				if !leads {
					victim = (l + 1) % 3
				}

				acknowledged := 0
				propose := func() {
					for next := acknowledged + 20; acknowledged < next; {
						if _, err := c.groups[c.leader()].Propose(within(t, patienceOfTests), []byte("entry")); err == nil {
							acknowledged++
						}
					}
				}

				propose()
				disks[victim].full.Store(true)
				propose()
				requireFailed(t, fatal[victim])
				propose()
				c.kill(victim)
				require.Error(t, c.open(victim), "the disk is still full")

				disks[victim].full.Store(false)
				c.start(victim)
				propose()
				require.NoError(t, c.groups[victim].WaitApplied(within(t, patienceOfTests), uint64(acknowledged)))
				c.fsms[victim].requireDense(t)
			})
		})
	}
}

// Raft-wal begins a new file beside its callers, and refuses all appends when it could not.
func TestNoRoomForTheNextFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		on := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if full.Load() && strings.HasSuffix(op.Path, segmentSuffix) && op.Kind == errorfs.OpOpen {
				return syscall.ENOSPC
			}
			return nil
		}))

		fatal := make(chan error, 1)
		c := newTrio(t, 1, func(c *Config) {
			c.Dir = "data"
			c.FS = on
			c.Fatal = func(err error) { fatal <- err }
		})

		c.leader()
		full.Store(true)
		var kept int
		for {
			if _, err := c.groups[0].Propose(within(t, patienceOfTests), make([]byte, memorySegmentSize/5)); err != nil {
				break
			}
			kept++
		}

		requireFailed(t, fatal)
		full.Store(false)
		c.kill(0)
		c.start(0)
		c.leader()
		c.propose(0, "there is room")
		require.GreaterOrEqual(t, len(c.fsms[0].all()), kept+1)
	})
}

// The log may fail while raft starts.
func TestFailureBeforeRaftRunsIsTold(t *testing.T) {
	t.Parallel()

	l := &raftLog{dir: "data"}
	require.Error(t, l.fail(syscall.ENOSPC))
	told := make(chan error, 1)
	l.setFailureHandler(func(err error) { told <- err })
	requireFailed(t, told)
}

// What a full disk leaves of a snapshot is removed, and what it captured is given back.
func TestNoRoomForASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks, _ := onDisks(t, 1, nil)
		c.leader()
		c.propose(0, "entry")
		disks[0].full.Store(true)
		require.ErrorContains(t, c.groups[0].Snapshot(), "no space left")
		require.Zero(t, c.fsms[0].captured())

		left, err := disks[0].List(path.Join("data", snapshotDir))
		require.NoError(t, err)
		require.Empty(t, left)

		disks[0].full.Store(false)
		require.NoError(t, c.groups[0].Snapshot())
		require.Zero(t, c.fsms[0].captured())
	})
}

// flip changes a byte of a file.
func flip(t testing.TB, on disk.FS, name string, at int) {
	t.Helper()
	b, err := disk.Read(on, name, 1<<30)
	require.NoError(t, err)
	b[at] ^= 0x10
	require.NoError(t, disk.Replace(on, name, b))
}

// With too many files open nothing can be read, and nothing is damaged by that.
func TestSnapshotThatCannotBeReadNowStays(t *testing.T) {
	t.Parallel()

	var busy atomic.Bool
	on := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if name := path.Base(op.Path); busy.Load() && op.Kind == errorfs.OpOpen && (name == snapshotMetaFile || name == stateFile) {
			return syscall.EMFILE
		}
		return nil
	}))

	s, err := openSnapshots(on, "data", slog.New(slog.DiscardHandler))
	require.NoError(t, err)

	write := func(index uint64) error {
		sink, err := s.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		return sink.Close()
	}
	require.NoError(t, write(5))

	all, err := s.List()
	require.NoError(t, err)
	busy.Store(true)
	_, _, err = s.Open(all[0].ID)
	require.ErrorIs(t, err, syscall.EMFILE)

	_, err = s.List()
	require.ErrorIs(t, err, syscall.EMFILE)
	require.ErrorIs(t, write(9), syscall.EMFILE)

	busy.Store(false)
	all, err = s.List()
	require.NoError(t, err)
	require.Len(t, all, 2)

	for _, a := range all {
		_, state, err := s.Open(a.ID)
		require.NoError(t, err)
		require.NoError(t, state.Close())
	}
}

// A damaged snapshot is passed over for the one before it, as long as the log goes on from there.
func TestDamagedSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks, _ := onDisks(t, 1, func(c *Config) { c.TrailingLogs = 1 })
		c.leader()

		for range 3 {
			for range 10 {
				c.propose(0, "entry")
			}
			require.NoError(t, c.groups[0].Snapshot())
		}

		require.NotZero(t, c.groups[0].storage.compactionLimit())
		c.kill(0)
		dir := path.Join("data", snapshotDir)
		names, err := disks[0].List(dir)
		require.NoError(t, err)
		require.Len(t, names, snapshotsKept)

		slices.SortFunc(names, func(a, b string) int {
			_, x, _ := parseSnapshotName(a)
			_, y, _ := parseSnapshotName(b)
			return int(y) - int(x)
		})

		require.NoError(t, disks[0].MkdirAll(path.Join(dir, names[0]+tmpSuffix), 0o755))
		for i, file := range []string{stateFile, snapshotMetaFile} {
			flip(t, disks[0], path.Join(dir, names[0], file), 30)
			c.start(0)
			c.leader()
			c.propose(0, "after")
			require.Len(t, c.fsms[0].all(), 31+i)

			c.fsms[0].requireDense(t)
			c.kill(0)
		}

		left, err := disks[0].List(dir)
		require.NoError(t, err)
		require.Len(t, left, snapshotsKept, "what was not finished is removed")

		flip(t, disks[0], path.Join(dir, names[1], stateFile), 30)
		require.ErrorAs(t, c.open(0), new(*Damaged))
	})
}

// entriesOf returns what a log holds.
func entriesOf(t *testing.T, s *storage) (out []string) {
	t.Helper()

	first, err := s.log.FirstIndex()
	require.NoError(t, err)
	last, err := s.log.LastIndex()
	require.NoError(t, err)

	for i := first; i <= last; i++ {
		var l raft.Log
		require.NoError(t, s.log.GetLog(i, &l))
		if l.Type != raft.LogCommand {
			continue
		}

		entries, err := splitBatch(l.Data)
		require.NoError(t, err)

		for _, e := range entries {
			out = append(out, string(e))
		}
	}

	return out
}

// Whichever byte of a log is wrong, the replica has all that was acknowledged, or refuses the directory.
func TestLogWithAWrongByte(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, disks, _ := onDisks(t, 1, nil)
		c.leader()
		var want []string
		for i := range 40 {
			want = append(want, fmt.Sprint(i, strings.Repeat("x", i*20)))
			c.propose(0, want[i])
		}

		c.kill(0)
		dir := path.Join("data", "raft")
		names, err := disks[0].List(dir)
		require.NoError(t, err)
		require.Len(t, names, 3)

		rng := rand.New(rand.NewPCG(31, 0))
		refused := 0
		for _, name := range names {
			whole, err := disk.Read(disks[0], path.Join(dir, name), 1<<30)
			require.NoError(t, err)

			for range 60 {
				at := rng.IntN(len(whole))
				spoilt := slices.Clone(whole)
				spoilt[at] ^= byte(1 << rng.IntN(8))
				require.NoError(t, disk.Replace(disks[0], path.Join(dir, name), spoilt))
				log, err := openStorage(Config{Dir: "data", FS: disks[0], Logger: slog.New(slog.DiscardHandler)}, bridgeLogger(slog.New(slog.DiscardHandler)))
				if err != nil {
					require.ErrorAs(t, err, new(*Damaged), "byte %d of %s", at, name)
					refused++
					require.NoError(t, disk.Replace(disks[0], path.Join(dir, name), whole))
					continue
				}

				require.Equal(t, want, entriesOf(t, log), "byte %d of %s", at, name)
				require.NoError(t, log.Close())
				require.NoError(t, disk.Replace(disks[0], path.Join(dir, name), whole))
			}
		}

		require.Greater(t, refused, 40)
	})
}

// A crash may come between a snapshot that another replica has sent and the end of the log that it replaces.
func TestSnapshotBeyondTheLog(t *testing.T) {
	t.Parallel()

	cfg := Config{Dir: "data", FS: disk.NewMemory(), Logger: slog.New(slog.DiscardHandler)}
	s, err := openStorage(cfg, bridgeLogger(cfg.Logger))
	require.NoError(t, err)

	for i := range uint64(5) {
		require.NoError(t, s.log.StoreLog(&raft.Log{Index: i + 1, Term: 1}))
	}

	sink, err := s.snapshots.Create(1, 10, 2, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	_, err = sink.Write([]byte("state"))
	require.NoError(t, err)
	require.NoError(t, sink.Close())
	require.NoError(t, s.Close())

	s, err = openStorage(cfg, bridgeLogger(cfg.Logger))
	require.NoError(t, err)
	require.NoError(t, s.log.StoreLog(&raft.Log{Index: 11, Term: 2}))
	first, err := s.log.FirstIndex()
	require.NoError(t, err)
	require.EqualValues(t, 11, first)
	require.NoError(t, s.Close())
}

// A crash may come when a file of the log is full, and before the next one is noted. Raft-wal by itself would
// refuse every append after that.
func TestCrashBetweenTwoFilesOfTheLog(t *testing.T) {
	t.Parallel()

	on := disk.NewMemory()
	cfg := Config{Dir: "data", FS: on, Logger: slog.New(slog.DiscardHandler)}
	s, err := openStorage(cfg, bridgeLogger(cfg.Logger))
	require.NoError(t, err)
	meta, err := disk.Read(on, "data/raft/"+metaFile, metaLimit)
	require.NoError(t, err)

	for i := range uint64(5) {
		require.NoError(t, s.log.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: make([]byte, memorySegmentSize/5)}))
	}

	require.NoError(t, s.Close())
	names, err := on.List("data/raft")
	require.NoError(t, err)

	for _, name := range names {
		if strings.HasSuffix(name, segmentSuffix) && !strings.HasPrefix(name, "00000000000000000001-") {
			require.NoError(t, on.Remove("data/raft/"+name))
		}
	}

	require.NoError(t, disk.Replace(on, "data/raft/"+metaFile, meta))

	s, err = openStorage(cfg, bridgeLogger(cfg.Logger))
	require.NoError(t, err)
	require.NoError(t, s.log.StoreLog(&raft.Log{Index: 6, Term: 1}))

	for i := range uint64(6) {
		require.NoError(t, s.log.GetLog(i+1, &raft.Log{}))
	}

	require.NoError(t, s.Close())
}

func TestAReadOfAFileThatWasJustDroppedIsNoDamage(t *testing.T) {
	t.Parallel()

	var dropped atomic.Bool
	on := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && dropped.Swap(false) {
			return os.ErrClosed
		}
		return nil
	}))

	l, err := openLog(on, "log", 1<<16, hclog.NewNullLogger())
	require.NoError(t, err)
	defer l.Close()

	for i := range len(l.recent) + 1 { // the first is no longer in memory then
		require.NoError(t, l.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Type: raft.LogNoop}))
	}

	dropped.Store(true)
	require.NoError(t, l.GetLog(1, new(raft.Log)))
	require.False(t, dropped.Load())
}

// A snapshot from the leader replaces the log. If it is lost, the snapshot before it is no substitute.
func TestTheNewestSnapshotIsMissed(t *testing.T) {
	t.Parallel()

	on := vfs.NewMem()
	s, err := openSnapshots(on, "data", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	s.watermarks = disk.OpenMarks(on, "data/synced")

	var newest string
	for _, index := range []uint64{10, 20} {
		sink, err := s.Create(1, index, 1, raft.Configuration{}, 1, nil)
		require.NoError(t, err)
		require.NoError(t, sink.Close())
		newest = sink.ID()
	}

	require.NoError(t, s.check(0, 0))
	require.NoError(t, on.RemoveAll(s.path(newest)))
	require.NoError(t, s.check(11, 20), "the log makes up for it")
	require.ErrorAs(t, s.check(0, 0), new(*Damaged))
	require.ErrorAs(t, s.check(21, 25), new(*Damaged))
}

func TestALogIsNotTakenForNewIfTheDiskDoesNotTell(t *testing.T) {
	t.Parallel()
	for _, kind := range []errorfs.OpKind{errorfs.OpStat, errorfs.OpList} {
		var fails bool
		cfg := Config{Dir: "data", FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if fails && op.Kind == kind {
				return syscall.EMFILE
			}
			return nil
		}))}
		require.NoError(t, checkLogExists(cfg))
		require.NoError(t, cfg.FS.MkdirAll(path.Join("data", snapshotDir, "one"), 0o700))
		require.ErrorAs(t, checkLogExists(cfg), new(*Damaged))

		fails = true
		require.ErrorIs(t, checkLogExists(cfg), syscall.EMFILE)
	}
}

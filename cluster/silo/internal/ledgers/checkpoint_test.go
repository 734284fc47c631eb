package ledgers

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgerdb"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// entryAt is the entry at a position of these tests' logs. It fails unless the state has the version of 40 entries before.
func entryAt(pos uint64) []byte {
	const keys = 40
	attempt := func(pos uint64) commit.Attempt { return commit.Attempt{ID: commit.ID{Client: 1, Seq: pos}, N: 1} }
	number := []uint32{1, 2, wire.ReminderState, wire.PlaceState}[pos%4]
	read := commit.Read{Key: commit.StateKey{Grain: wire.NewID("k", fmt.Sprint(pos%keys/3)), State: number}}
	if pos > keys {
		read.Version = attempt(pos - keys)
	}

	return commit.EncodeEntry(commit.Register{}, commit.Decision{
		Attempt: attempt(pos), Reads: []commit.Read{read}, Writes: []commit.Write{{Key: read.Key, Value: fmt.Append(nil, pos)}},
	})
}

// hosted is a replica with a cache of about 16 states. Without a disk it is in memory.
type hosted struct {
	*consensus.Group
	*FSM
	failure atomic.Pointer[error]
}

func host(t *testing.T, on disk.FS, network *consensus.Network, self, of int) (*hosted, error) {
	h := &hosted{}
	fail := func(err error) { h.failure.CompareAndSwap(nil, &err) }
	c := consensus.Config{ClusterID: "c", Network: network, FS: on, Segment: 16 << 10, TrailingLogs: 1, Fatal: fail, Logger: slog.New(slog.DiscardHandler)}
	stores := ledgerdb.New(ledgerdb.Config{FS: on, Cache: 4000, Fail: fail})
	if on != nil {
		c.Dir, stores.Dir = "data/log", "data/states"
	}

	require.NoError(t, stores.Clear())
	t.Cleanup(stores.Close)
	own, err := consensus.OpenStore("")
	require.NoError(t, err)
	h.FSM = &FSM{ledger: stores.Ledger(commit.Config{}), onApplied: func(uint64) {}, fail: fail, stores: stores, localStore: own}

	for i := range of {
		c.Founders = append(c.Founders, consensus.Server{ID: fmt.Sprint(i), Addr: fmt.Sprint("a:", i)})
	}

	c.Self, c.FSM, c.CheckTables = c.Founders[self], h.FSM, stores.WasDamaged()
	h.Group, err = consensus.Open(t.Context(), c)
	if err == nil {
		t.Cleanup(func() { _ = h.Close() })
		time.Sleep(5 * time.Second) // for an election
	}

	return h, err
}

func mustHost(t *testing.T, on disk.FS, network *consensus.Network, self, of int) *hosted {
	h, err := host(t, on, network, self, of)
	require.NoError(t, err)
	return h
}

// grow adds entries, and takes a snapshot.
func (h *hosted) grow(t *testing.T, entries int, acknowledged *atomic.Uint64) {
	for range entries {
		_, err := h.Propose(t.Context(), entryAt(acknowledged.Load()+1))
		require.NoError(t, err)
		acknowledged.Add(1)
	}

	require.NoError(t, h.Group.Snapshot())
}

// isRight compares the replica with a ledger in memory at its position.
func (h *hosted) isRight(t *testing.T, atLeast uint64) {
	require.Nil(t, h.failure.Load())
	require.GreaterOrEqual(t, h.ledger.Pos(), atLeast)
	want := &FSM{ledger: commit.NewLedger(commit.Config{})}
	for pos := range h.ledger.Pos() {
		want.ledger.Apply(pos+1, entryAt(pos+1))
	}

	require.Equal(t, saved(t, want), saved(t, h.FSM))
}

// sharedFiles lists those of the newest snapshot.
func sharedFiles(t *testing.T, on disk.FS) (paths []string) {
	all, err := on.List("data/log/snapshots")
	require.NoError(t, err)
	index := func(id string) (n int) {
		_, _ = fmt.Sscanf(id, "%d-%d", new(int), &n)
		return n
	}

	dir := on.PathJoin("data/log/snapshots", slices.MaxFunc(all, func(a, b string) int { return index(a) - index(b) }), "files")
	names, _ := on.List(dir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		paths = append(paths, on.PathJoin(dir, name))
	}

	return paths
}

// cuts is a disk that keeps what a power cut would leave, before each change of states and snapshots.
type cuts struct {
	disk.FS
	acknowledged atomic.Uint64
	ofLog        atomic.Bool // and of the log

	mu   sync.Mutex
	left map[*vfs.MemFS]uint64
}

func newCuts() *cuts {
	c := &cuts{left: map[*vfs.MemFS]uint64{}}
	memory := vfs.NewCrashableMem()
	c.FS = errorfs.Wrap(betweenCuts{memory, &c.mu}, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && (c.ofLog.Load() || strings.Contains(op.Path, "states") || strings.Contains(op.Path, "snapshots")) {
			c.mu.Lock()
			defer c.mu.Unlock()
			n, acknowledged := len(c.left), c.acknowledged.Load()
			c.left[memory.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: n % 3 * 50, RNG: rand.New(rand.NewPCG(uint64(n), 0))})] = acknowledged
		}

		return nil
	}))

	return c
}

// betweenCuts keeps three methods of pebble's MemFS apart from CrashClone. They take its read lock twice, and would deadlock.
type betweenCuts struct {
	disk.FS
	mu *sync.Mutex
}

func (b betweenCuts) Link(old, name string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.FS.Link(old, name)
}

func (b betweenCuts) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (disk.File, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.FS.ReuseForWrite(old, name, c)
}

func (b betweenCuts) Lock(name string) (io.Closer, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.FS.Lock(name)
}

func (c *cuts) check(t *testing.T, self, of int) {
	t.Log(len(c.left), "power cuts")
	for on, acknowledged := range c.left {
		synctest.Test(t, func(t *testing.T) { mustHost(t, on, new(consensus.Network), self, of).isRight(t, acknowledged) })
	}
}

func TestAPowerCutAtEachStepOfConversionAndCheckpoints(t *testing.T) {
	t.Parallel()

	on := newCuts()
	synctest.Test(t, func(t *testing.T) {
		h := mustHost(t, on, new(consensus.Network), 0, 1)
		h.grow(t, 50, &on.acknowledged)
		require.True(t, h.ledger.HasFiles())
		require.Empty(t, sharedFiles(t, on), "an earlier release could not read them")
		require.NoError(t, h.localStore.Require(versions.FormatOfCheckpoints))

		for range 3 {
			h.grow(t, 25, &on.acknowledged)
			require.NotEmpty(t, sharedFiles(t, on))
		}
	})

	on.check(t, 0, 1)
}

func TestAPowerCutAtEachStepOfAPurge(t *testing.T) {
	t.Parallel()

	on := newCuts()
	synctest.Test(t, func(t *testing.T) {
		h := mustHost(t, on, new(consensus.Network), 0, 1)
		h.grow(t, 2, &on.acknowledged)
		on.ofLog.Store(true)

		require.NoError(t, h.Purge(t.Context(), func(ctx context.Context) error {
			defer on.acknowledged.Add(1)
			_, err := h.Propose(ctx, entryAt(on.acknowledged.Load()+1))
			return err
		}))
	})

	on.check(t, 0, 1)
}

// ahead returns the leader of two of three replicas, and its disk. Its log begins after a checkpoint.
func ahead(t *testing.T, network *consensus.Network, entries *atomic.Uint64) (*hosted, disk.FS) {
	disks := []disk.FS{vfs.NewMem(), vfs.NewMem()}
	both := []*hosted{mustHost(t, disks[0], network, 0, 3), mustHost(t, disks[1], network, 1, 3)}
	i := slices.IndexFunc(both, (*hosted).IsLeader)
	require.NoError(t, both[i].localStore.Require(versions.FormatOfCheckpoints))

	for range 3 {
		both[i].grow(t, 25, entries)
	}

	return both[i], disks[i]
}

func TestANewReplicaFetchesFiles(t *testing.T) {
	t.Parallel()

	cut := newCuts()
	for _, on := range []disk.FS{cut, nil} {
		synctest.Test(t, func(t *testing.T) {
			network := new(consensus.Network)
			entries := new(atomic.Uint64)
			leader, _ := ahead(t, network, entries)
			late := mustHost(t, on, network, 2, 3)
			late.isRight(t, entries.Load())
			cut.acknowledged.Store(entries.Load())
			leader.grow(t, 50, entries)
			time.Sleep(time.Minute)
			late.isRight(t, entries.Load())
			require.Equal(t, versions.FormatOfCheckpoints, late.localStore.Form(), "it has not got a checkpoint")
		})
	}

	cut.check(t, 2, 3)
}

func TestASlowReplicaNeedsOneSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := new(consensus.Network)
		entries := new(atomic.Uint64)
		installs := new(atomic.Int64)
		leader, _ := ahead(t, network, entries)
		late := mustHost(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpMkdirAll && strings.HasSuffix(op.Path, "files") && installs.Add(1) == 1 {
				for range 4 {
					leader.grow(t, 25, entries)
				}
			}

			return nil
		})), network, 2, 3)

		time.Sleep(time.Minute)
		late.isRight(t, entries.Load())
		require.EqualValues(t, 1, installs.Load())
	})
}

func flip(t *testing.T, on disk.FS, path string, share float64) {
	b, err := disk.Read(on, path, math.MaxInt32)
	require.NoError(t, err)
	if len(b) > 0 {
		b[int(share*float64(len(b)-1))] ^= 0x10
	}

	require.NoError(t, disk.Replace(on, path, b))
}

func TestADamagedFileIsNotPassedOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := new(consensus.Network)
		leader, on := ahead(t, network, new(atomic.Uint64))
		files := sharedFiles(t, on)
		flip(t, on, files[slices.IndexFunc(files, func(path string) bool { return strings.HasSuffix(path, ".sst") })], 0)
		late := mustHost(t, vfs.NewMem(), network, 2, 3)
		time.Sleep(time.Minute)
		require.NotNil(t, leader.failure.Load())
		require.ErrorAs(t, *leader.failure.Load(), new(*consensus.Damaged))

		late.isRight(t, 75) // from the other one
	})
}

// The replica has everything that it had, or reports that its directory is damaged. Its next start may do without the file.
func TestAnyFileOfACheckpointIsWrongOrMissing(t *testing.T) {
	t.Parallel()

	whole := vfs.NewCrashableMem()
	entries := new(atomic.Uint64)
	synctest.Test(t, func(t *testing.T) {
		h := mustHost(t, whole, new(consensus.Network), 0, 1)
		require.NoError(t, h.localStore.Require(versions.FormatOfCheckpoints))
		for range 3 {
			h.grow(t, 25, entries)
		}
	})

	recovered := 0
	for _, path := range sharedFiles(t, whole) {
		for _, share := range []float64{-1, 0, 0.1, 0.3, 0.5, 0.7, 0.9, 0.97, 1} {
			on := whole.CrashClone(vfs.CrashCloneCfg{})
			ended := false
			synctest.Test(t, func(t *testing.T) {
				if share < 0 {
					require.NoError(t, on.Remove(path))
				} else {
					flip(t, on, path, share)
				}

				h, err := host(t, on, new(consensus.Network), 0, 1)
				if err == nil {
					err = h.ledger.Snapshot().Write(new(bytes.Buffer))
				}
				if told := h.failure.Load(); told != nil {
					err = *told
				}

				ended = err != nil
				if !ended {
					h.isRight(t, entries.Load())
				} else {
					require.ErrorAs(t, err, new(*consensus.Damaged), "%s at %v", path, share)
				}
			})

			if ended { // flip has left the older snapshot's link as it was
				synctest.Test(t, func(t *testing.T) { mustHost(t, on, new(consensus.Network), 0, 1).isRight(t, entries.Load()) })
				recovered++
			}
		}
	}

	require.Positive(t, recovered)
}

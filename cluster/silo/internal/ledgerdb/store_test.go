package ledgerdb

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func storesOn(t *testing.T, on disk.FS, cache int) *Stores {
	s := New(Config{FS: on, Dir: "data/states", Cache: cache, Fail: func(err error) { t.Error(err) }})
	t.Cleanup(s.Close)
	return s
}

func keyOf(n int) commit.StateKey {
	return commit.StateKey{Grain: wire.NewID("kind", fmt.Sprint(n)), State: 1}
}

func valueOf(n int) commit.Value {
	return commit.Value{Version: commit.Attempt{ID: commit.ID{Client: 1, Seq: uint64(n + 1)}, N: 1}, Bytes: fmt.Append(nil, n)}
}

// reopened returns a store that has the states of another in sstables alone.
func reopened(t *testing.T, stores *Stores, c commit.Checkpoint) commit.Store {
	defer c.Release()
	require.NoError(t, c.MoveTo("checkpoint"))
	s, err := stores.Open(stores.FS, "checkpoint")
	require.NoError(t, errors.Join(err, stores.FS.RemoveAll("checkpoint")))
	return s
}

func filled(t *testing.T, stores *Stores, states int) commit.Store {
	s := addStore(stores, stores.FS)
	defer s.Close()

	for n := range states {
		s.Put(keyOf(n), valueOf(n))
	}

	return reopened(t, stores, s.Checkpoint())
}

// Store snapshots and checkpoints are read only after further changes.
func TestAStoreIsAMap(t *testing.T) {
	t.Parallel()
	texts := []string{"", "a", "a\x00", "a\x00\x01", "a\x00\xff", "a\x01", "\xff"}
	for seed, cache := range []int{1, 4000, 4000, 30_000, 1 << 20} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		text := func() string { return texts[r.IntN(len(texts))] }
		stores := storesOn(t, vfs.NewMem(), cache)
		var s commit.Store = addStore(stores, stores.FS)
		model := map[commit.StateKey]commit.Value{}
		later := func() {}
		for step := range 5000 {
			k := commit.StateKey{Grain: wire.NewID(text(), text()), State: []uint32{1, wire.ReminderState, 1 << 31}[r.IntN(3)]}
			switch n := r.IntN(400); {
			case n < 150:
				model[k] = valueOf(step)
				s.Put(k, model[k])
			case n < 200:
				delete(model, k)
				s.Remove(k)
			case n < 390:
				got, ok, err := s.Get(k)
				require.NoError(t, err)
				require.Equal(t, []any{model[k], model[k].Bytes != nil}, []any{got, ok}, "seed %d, step %d", seed, step)
			case n < 399:
				later()
				within := commit.Range{From: text(), Reminders: r.IntN(3) == 0, Kinds: func(kind string) bool { return kind != k.Grain.Kind() }}
				c := s.Capture(within)
				then := maps.Clone(model)
				maps.DeleteFunc(then, func(k commit.StateKey, _ commit.Value) bool { return !within.Has(k) })

				later = func() {
					defer c.Release()

					var keys []commit.StateKey
					require.NoError(t, c.Scan(func(k commit.StateKey, v commit.Value) bool {
						require.Equal(t, then[k], v)
						keys = append(keys, k)
						return true
					}))

					require.Equal(t, slices.SortedFunc(maps.Keys(then), commit.StateKey.Compare), keys, "seed %d, step %d", seed, step)
				}
			default:
				later()
				c := s.Checkpoint()
				then := maps.Clone(model)
				later = func() {
					s.Close()
					s = reopened(t, stores, c)
					model = then
				}
			}
		}

		later()
		s.Close()
		left, err := stores.FS.List(stores.Dir)
		require.NoError(t, err)
		require.Empty(t, left)
	}
}

// Silos store these bytes, and send them to each other.
func TestTheBytesOfARecord(t *testing.T) {
	t.Parallel()
	require.Equal(t, "skind\x00\x017\x00\x01\x00\x00\x00\x01", string(appendKey(nil, keyOf(7))))
	require.Equal(t, "rk\x00\x01\x00\xff\x00\x01\x10\x00\x00\x00",
		string(appendKey(nil, commit.StateKey{Grain: wire.NewID("k", "\x00"), State: wire.ReminderState})))
	require.Equal(t, "\x01\x08\x017", string(appendValue(nil, valueOf(7))))
}

func TestTheCacheIsBounded(t *testing.T) {
	t.Parallel()

	const cache = 100_000
	stores := storesOn(t, vfs.NewMem(), cache)
	s := addStore(stores, stores.FS)
	for n := range 10_000 {
		s.Put(keyOf(n), valueOf(n))
		_, _, err := s.Get(keyOf(n / 2))
		require.NoError(t, err)
		held := 0

		s.mu.Lock()
		for _, g := range s.cache {
			held += len(g.entries) * entryCost
		}
		s.mu.Unlock()

		require.Less(t, held, cache)
	}
}

func TestAScanReadsOnlyItsRange(t *testing.T) {
	t.Parallel()

	s := filled(t, storesOn(t, vfs.NewMem(), 1<<20), 1000)
	looked := 0
	for _, within := range []commit.Range{{Reminders: true}, {From: "999"}, {}} {
		within.Kinds = func(string) bool {
			looked++
			return within.Reminders || within.From != ""
		}

		c := s.Capture(within)
		require.NoError(t, c.Scan(func(commit.StateKey, commit.Value) bool { return true }))
		c.Release()
	}

	require.Equal(t, 3, looked)
}

// failing returns a ledger with 1,000 states in sstables, whose reads go through a function.
func failing(t *testing.T, fails func(errorfs.OpKind) error) (_ *commit.Ledger, told chan error) {
	var armed atomic.Bool
	stores := storesOn(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if armed.Load() && strings.HasSuffix(op.Path, ".sst") {
			return fails(op.Kind)
		}
		return nil
	})), 4000)

	told = make(chan error, 1)
	stores.Fail = func(err error) { told <- err }
	var empty bytes.Buffer
	l := commit.NewLedger(commit.Config{})
	require.NoError(t, l.Snapshot().Write(&empty))
	require.NoError(t, l.RestoreWith(&empty, filled(t, stores, 1000)))

	armed.Store(true)
	return l, told
}

func TestAFailedReadIsNeverAnAbsentState(t *testing.T) {
	t.Parallel()
	absent := []commit.Read{{Key: keyOf(5)}}
	for name, refuses := range map[string]func(*commit.Ledger) bool{
		"load": func(l *commit.Ledger) bool {
			_, _, err := l.Load(keyOf(5))
			return err != nil
		},
		"validate": func(l *commit.Ledger) bool { return len(l.Validate(absent)) == 1 },
		"cut": func(l *commit.Ledger) bool {
			_, _, ok := l.Cut(absent, nil, 0)
			return !ok
		},
		"scan": func(l *commit.Ledger) bool {
			return l.Scan(commit.Range{}, func(commit.Write) bool { return true }) != nil
		},
		"backup": func(l *commit.Ledger) bool { return l.Snapshot().Write(new(bytes.Buffer)) != nil },
		"decide": func(l *commit.Ledger) bool {
			l.WatchWrites(func([]commit.Write) { t.Error("the transaction has committed") })
			d := commit.Decision{Attempt: valueOf(0).Version, Reads: absent, Writes: []commit.Write{{Key: keyOf(5), Value: []byte("new")}}}
			return l.Apply(1, commit.EncodeEntry(commit.Register{}, d)) == nil
		},
	} {
		l, told := failing(t, func(errorfs.OpKind) error { return syscall.EIO })
		require.True(t, refuses(l), name)
		require.ErrorAs(t, <-told, new(*consensus.DiskFailed), name)
		require.Error(t, l.Halted(), name)
		require.Error(t, l.Checkpoint().MoveFiles("files"), name)
	}
}

func TestTooManyOpenFilesPass(t *testing.T) {
	t.Parallel()

	var tries atomic.Int64
	l, _ := failing(t, func(op errorfs.OpKind) error {
		if op == errorfs.OpCreate && tries.Add(1) < 3 {
			return syscall.EMFILE
		}
		return nil
	})

	d := commit.Decision{Attempt: valueOf(0).Version, Reads: []commit.Read{{Key: keyOf(-1)}}, Writes: []commit.Write{{Key: keyOf(-1), Value: []byte("new")}}}
	l.Apply(1, commit.EncodeEntry(commit.Register{}, d))
	require.NoError(t, l.Checkpoint().MoveFiles("files"))
	require.GreaterOrEqual(t, tries.Load(), int64(3))
}

// The disk fills at each step of a flush and a checkpoint in turn.
func TestAFullDiskYieldsNoCheckpoint(t *testing.T) {
	t.Parallel()
	for step := int64(0); ; step++ {
		var steps atomic.Int64
		memory := vfs.NewMem()
		stores := storesOn(t, errorfs.Wrap(memory, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if slices.Contains([]errorfs.OpKind{
				errorfs.OpCreate,
				errorfs.OpMkdirAll,
				errorfs.OpLink,
				errorfs.OpFileWrite,
				errorfs.OpFileSync,
			}, op.Kind) && steps.Add(1) > step {
				return syscall.ENOSPC
			}

			return nil
		})), 4000)

		stores.Fail = func(error) {}
		s := addStore(stores, stores.FS)
		for n := range 50 {
			s.Put(keyOf(n), valueOf(n))
		}

		err := s.Checkpoint().MoveTo("checkpoint")
		stores.Close()
		if err != nil {
			require.ErrorAs(t, err, new(*consensus.DiskFailed), "step %d", step)
			continue
		}

		whole, err := storesOn(t, memory, 4000).Open(memory, "checkpoint")
		require.NoError(t, err)
		last, _, err := whole.Get(keyOf(49))
		require.NoError(t, err)
		require.Equal(t, valueOf(49), last)

		return
	}
}

// nearlyFull is a disk without the reserve.
type nearlyFull struct{ disk.FS }

func (nearlyFull) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: diskReserve - 1}, nil
}

func TestAScratchLedgerFailsAlone(t *testing.T) {
	t.Parallel()
	l := storesOn(t, nearlyFull{vfs.NewMem()}, 4000).Scratch(t.Context(), commit.Config{})
	require.ErrorContains(t, l.Checkpoint().MoveFiles("files"), "no space")
}

package ledgerdb

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// filesWith returns the files of a store that have a text, in sstables also as a part of a key.
func filesWith(t *testing.T, s *store, text string) (found []string) {
	synctest.Wait()
	var options pebble.Options
	options.EnsureDefaults()
	names, err := s.fs.List(s.dir)
	require.NoError(t, err)

	for _, name := range names {
		b, err := disk.Read(s.fs, s.fs.PathJoin(s.dir, name), math.MaxInt32)
		require.NoError(t, err)
		if strings.HasSuffix(name, ".sst") {
			r, err := sstable.NewMemReader(b, options.MakeReaderOptions())
			require.NoError(t, err)
			it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
			require.NoError(t, err)

			for kv := it.First(); kv != nil; kv = it.Next() {
				b = append(b, kv.K.UserKey...)
			}

			require.NoError(t, it.Close())
			require.NoError(t, r.Close())
		}

		if bytes.Contains(b, []byte(text)) {
			found = append(found, name)
		}
	}

	return found
}

func TestAPurgeWaitsForReadersAndRunsBesideWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const states = 2000
		stores := storesOn(t, vfs.NewMem(), 30_000)
		s := filled(t, stores, states).(*store)
		for _, key := range []string{" Lovelace", "5Lovelace", "~Lovelace"} { // before, among and after the others
			id := wire.NewID("kind", key)
			elsewhere := []byte("a" + key)
			s.Put(commit.StateKey{Grain: id, State: 1}, valueOf(0))
			require.NoError(t, s.db.Load().Set(elsewhere, nil, pebble.NoSync))
			require.ErrorContains(t, stores.Purge(t.Context(), []wire.ID{id}), "has stored something again")

			reader := s.Capture(commit.Range{})
			s.Remove(commit.StateKey{Grain: id, State: 1})
			require.NoError(t, s.db.Load().Delete(elsewhere, pebble.NoSync))
			require.ErrorIs(t, stores.Purge(t.Context(), []wire.ID{id}), pebblefs.ErrInUse)
			require.NotEmpty(t, filesWith(t, s, "Lovelace"))
			reader.Release()

			var writer sync.WaitGroup
			writer.Go(func() {
				for n := range states {
					s.Put(keyOf(n), valueOf(n))
				}
			})
			require.NoError(t, stores.Purge(t.Context(), []wire.ID{id}))
			writer.Wait()
			require.Empty(t, filesWith(t, s, "Lovelace"))
		}
		again := reopened(t, stores, s.Checkpoint())
		for n := range states {
			v, _, err := again.Get(keyOf(n))
			require.NoError(t, err)
			require.Equal(t, valueOf(n), v)
		}
	})
}

// purged is a store that records what it is asked to purge.
type purged struct {
	openStore
	partlyDeleted []pebble.KeyRange
}

func (p *purged) purge(_ context.Context, partlyDeleted, _ []pebble.KeyRange) error {
	p.partlyDeleted = partlyDeleted
	return nil
}

// A search of files would show nothing here, because any purge rewrites all of a small database.
func TestAPurgeOfAKindCoversAllItsKeys(t *testing.T) {
	t.Parallel()

	one := new(purged)
	stores := &Stores{open: map[openStore]struct{}{one: {}}}
	require.NoError(t, stores.Purge(t.Context(), nil, "kind"))

	for id, want := range map[wire.ID]bool{wire.NewID("kind", ""): true, wire.NewID("kind", "\xff"): true, wire.NewID("kinder", "a"): false} {
		key := appendKey(nil, commit.StateKey{Grain: id, State: 1})
		require.Equal(t, want, slices.ContainsFunc(one.partlyDeleted, func(r pebble.KeyRange) bool {
			return r.Contains(bytes.Compare, pebble.InternalKey{UserKey: key})
		}), id)
	}
}

package ledgerdb

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var us, asia = commit.RegionID{Name: "us", Cluster: "us-1"}, commit.RegionID{Name: "asia", Cluster: "asia-1"}

func do(t *testing.T, l *commit.Ledger, c commit.Command) {
	results, err := commit.DecodeResults(l.Apply(l.Pos()+1, commit.EncodeEntry(c)))
	require.NoError(t, err)
	require.Equal(t, commit.Done, results[0].Code, results[0].Reason)
	l.Drain(func(commit.Delta) {})
}

// cutOffFromAsia returns a region that keeps all entries of us in its log, and its store.
func cutOffFromAsia(t *testing.T, stores *Stores) (*commit.Ledger, *store) {
	s := addStore(stores, stores.FS)
	l := commit.NewLedger(commit.Config{Past: 64 << 10, NewStore: func() commit.Store { return s }})
	do(t, l, commit.SetRegion{Name: "eu", Cluster: "eu-1", Families: []string{"sets", "total"}, Others: []string{"us", "asia"}})
	return l, s
}

func entryOfUS(number uint64) commit.GlobalEntry {
	delta := fmt.Appendf(nil, "%30d", number)
	return commit.GlobalEntry{Serial: commit.Serial{Origin: us.Origin(), Number: number, Era: 1}, Changes: []commit.GlobalChange{
		{Variable: wire.NewID("sets", fmt.Sprint("key-", number%128, "-")), Delta: delta}, {Variable: wire.NewID("total", ""), Delta: delta},
	}}
}

// grow logs the given number of further entries, and returns once the store has finished writing.
func grow(t *testing.T, l *commit.Ledger, s *store, entries int) {
	region := l.Region()
	last := region.Has().Of(us.Origin())
	for range entries / 100 {
		c := commit.Import{From: us}
		for range 100 {
			last++
			c.Entries = append(c.Entries, entryOfUS(last))
		}

		do(t, l, c)
		s.mu.Lock()
		for s.unwritten > 0 {
			s.changed.Wait()
		}
		s.mu.Unlock()
	}
}

// This test is not parallel, because it reads the heap of the process.
func TestMemoryStaysLevelWhileARegionsLogGrows(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // the first only moves what pools hold
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}

	stores := storesOn(t, vfs.Default, 128<<20)
	stores.Dir = t.TempDir()
	defer stores.Close()

	l, s := cutOffFromAsia(t, stores)
	s.Put(keyOf(1), valueOf(1))
	before := heap()
	grow(t, l, s, 60_000) // pebble's tables in memory double at first, and it holds the smaller ones for a while

	for range 4 {
		grow(t, l, s, 10_000)
		require.Less(t, heap()-before, int64(18<<20), "pebble has two tables of 4.5 MB in memory, and a third while it writes one")
	}

	require.Len(t, s.cache, 1)
	require.Contains(t, s.cache[0].entries, keyOf(1), "states stay cached")
}

func TestOnlyARegionsRowsAreWrittenEarly(t *testing.T) {
	t.Parallel()

	stores := storesOn(t, vfs.NewMem(), 128<<20)
	s := addStore(stores, stores.FS)
	large := strings.Repeat("x", maxLogBytes/2)
	for n := range 8 {
		s.AddRow(fmt.Sprint("list", n), large)
		s.AddRow(commit.RegionRows, large)
		s.RemoveRow(commit.RegionRows)
	}

	require.False(t, s.HasFiles())
}

func TestSnapshotsSeeALogThatWasWrittenEarly(t *testing.T) {
	t.Parallel()

	const entries = 5000
	stores := storesOn(t, vfs.NewMem(), 128<<20)
	l, s := cutOffFromAsia(t, stores)
	s.Put(keyOf(1), valueOf(1))
	grow(t, l, s, entries)
	require.True(t, l.HasFiles())

	for _, files := range []bool{false, true} {
		next := commit.NewLedger(commit.Config{NewStore: func() commit.Store { return addStore(stores, stores.FS) }})
		transfer(t, stores, l, next, files)
		l = next
		batch, _, err := l.Export(asia, nil, commit.MaxGlobalBytes)
		require.NoError(t, err)
		require.Len(t, batch.Entries, entries)

		for i, e := range batch.Entries {
			require.Equal(t, entryOfUS(uint64(i+1)), e)
		}

		value, _, err := l.Load(keyOf(1))
		require.NoError(t, err)
		require.Equal(t, valueOf(1).Version, value)
	}
}

func TestAPurgeSeesALogThatWasWrittenEarly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stores := storesOn(t, vfs.NewMem(), 128<<20)
		s := addStore(stores, stores.FS)
		key := commit.RegionRows + "Lovelace"
		s.AddRow(key, strings.Repeat("x", maxLogBytes))
		s.AddRow(commit.RegionRows+"next", "")
		synctest.Wait()
		require.NoError(t, s.db.Load().Flush())
		require.NotEmpty(t, filesWith(t, s, "Lovelace"))

		s.RemoveRow(key)
		require.NoError(t, stores.Purge(t.Context(), nil))
		require.Empty(t, filesWith(t, s, "Lovelace"))

		_, kept := s.Row(commit.RegionRows + "next")
		require.True(t, kept)
	})
}

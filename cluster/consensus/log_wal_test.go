package consensus

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// What raft reads back is what it stored last under an index.
func TestEntriesAreReadBackAsTheyWereStoredLast(t *testing.T) {
	l, err := openLog(disk.OS, t.TempDir(), osSegmentSize, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	store := func(from, to, term uint64, size int) {
		var entries []*raft.Log
		for i := from; i <= to; i++ {
			entries = append(entries, &raft.Log{Index: i, Term: term, Data: make([]byte, size)})
		}
		require.NoError(t, l.StoreLogs(entries))
	}
	check := func(from, to, term uint64, size int) {
		for i := from; i <= to; i++ {
			var e raft.Log
			require.NoError(t, l.GetLog(i, &e))
			require.Equal(t, []uint64{i, term, uint64(size)}, []uint64{e.Index, e.Term, uint64(len(e.Data))})
		}
	}
	const end, medium, large = 775, 16<<10 + 1, 128<<10 + 1
	store(1, end, 1, 10)
	check(1, end, 1, 10)

	// Another leader's entries take the place of the last ones.
	require.NoError(t, l.DeleteRange(end-4, end))
	for i := uint64(end - 4); i <= end; i++ {
		require.ErrorIs(t, l.GetLog(i, new(raft.Log)), wal.ErrNotFound)
	}
	store(end-4, end, 2, medium)
	check(end-4, end, 2, medium)
	check(1, end-5, 1, 10)

	require.NoError(t, l.DeleteRange(1, end-2))
	check(end-1, end, 2, medium)
	require.NoError(t, l.DeleteRange(end, end))
	require.ErrorIs(t, l.GetLog(end, new(raft.Log)), wal.ErrNotFound)
	store(end, end, 3, large)
	check(end, end, 3, large)
}

func TestDeletedEntriesLeaveTheCache(t *testing.T) {
	l, err := openLog(disk.OS, t.TempDir(), osSegmentSize, hclog.NewNullLogger())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, l.Close()) })
	require.NoError(t, l.StoreLogs([]*raft.Log{{Index: 1, Term: 1}, {Index: 2, Term: 1}, {Index: 3, Term: 1}, {Index: 4, Term: 1}}))
	require.NoError(t, l.DeleteRange(4, 4))
	require.ErrorIs(t, l.GetLog(4, new(raft.Log)), raft.ErrLogNotFound)
	require.NoError(t, l.DeleteRange(1, 1))
	require.ErrorIs(t, l.GetLog(1, new(raft.Log)), raft.ErrLogNotFound)
	require.NoError(t, l.GetLog(3, new(raft.Log)))
}

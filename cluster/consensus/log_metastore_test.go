package consensus

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

func manySegments(n int) types.PersistentState {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)
	s := types.PersistentState{NextSegmentID: uint64(n)}
	for i := range n {
		s.Segments = append(s.Segments, types.SegmentInfo{ID: uint64(i), BaseIndex: uint64(i*1000 + 1), MinIndex: 1, CreateTime: at, SizeLimit: 1 << 20})
	}

	return s
}

// Release 0.1 keeps the same file with bolt. Each reads what the other wrote, in turn.
func TestMetadataIsBoltsToo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for round := range 6 {
		n := []int{1, 3, 100, 2, 300, 4}[round]
		ours := &metaStore{fsys: disk.OS}
		before, err := ours.Load(dir)
		require.NoError(t, err)
		if round > 0 {
			require.Equal(t, manySegments(7*round), before)
			vote, err := ours.GetStable([]byte("vote"))
			require.NoError(t, err)
			require.Equal(t, "bolt "+fmt.Sprint(round), string(vote))

			gone, err := ours.GetStable([]byte("ours"))
			require.NoError(t, err)
			require.Nil(t, gone)
		}

		require.NoError(t, ours.CommitState(manySegments(n)))
		require.NoError(t, ours.SetStable([]byte("ours"), []byte(strings.Repeat("x", 5000*round+1))))
		require.NoError(t, ours.Close())

		theirs := &metadb.BoltMetaDB{}
		state, err := theirs.Load(dir)
		require.NoError(t, err)
		require.Equal(t, manySegments(n), state)

		got, err := theirs.GetStable([]byte("ours"))
		require.NoError(t, err)
		require.Len(t, got, 5000*round+1)
		require.NoError(t, theirs.SetStable([]byte("vote"), []byte("bolt "+fmt.Sprint(round+1))))
		require.NoError(t, theirs.SetStable([]byte("ours"), nil))
		require.NoError(t, theirs.CommitState(manySegments(7*(round+1))))
		require.NoError(t, theirs.Close())
	}
}

// Whichever byte is wrong, the file says what it said, or that it is damaged.
func TestMetadataWithAWrongByte(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	ours := &metaStore{fsys: disk.OS}
	_, err := ours.Load(dir)
	require.NoError(t, err)
	require.NoError(t, ours.CommitState(manySegments(3)))
	require.NoError(t, ours.SetStable([]byte("CurrentTerm"), byteOrder.AppendUint64(nil, 7)))

	whole, err := disk.Read(disk.OS, ours.path, metaLimit)
	require.NoError(t, err)
	refused := 0
	for i := range whole {
		for _, flip := range []byte{1, 0x80} {
			whole[i] ^= flip
			held, _, err := readMeta(whole)
			whole[i] ^= flip

			if err != nil {
				refused++
				continue
			}

			require.Equal(t, ours.contents[stateBucket], held[stateBucket], "byte %d", i)
			require.Equal(t, ours.contents[voteBucket], held[voteBucket], "byte %d", i)
		}
	}

	require.Greater(t, refused, 500)
}

func TestAVoteIsStoredWholeOrNotAtAll(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	open := func() *metaStore {
		m := &metaStore{fsys: disk.OS}
		_, err := m.Load(dir)
		require.NoError(t, err)
		return m
	}

	m := open()
	for _, step := range []struct{ key, value, afterCrash string }{
		{"LastVoteTerm", "1", ""}, {"LastVoteCand", "a", "1a"}, {"LastVoteTerm", "3", "1a"}, {"LastVoteCand", "c", "3c"},
	} {
		require.NoError(t, m.SetStable([]byte(step.key), []byte(step.value)))
		vote := open().contents[voteBucket]
		require.Equal(t, step.afterCrash, string(vote[voteTermKey])+string(vote[candidateKey]))
	}
}

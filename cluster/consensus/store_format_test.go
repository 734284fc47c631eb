package consensus

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// A directory says which form of entries its log holds before the first of them is there. Builds that do not know it leave
// the directory alone.
func TestAStoreSaysWhichFormItHolds(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	s, err := OpenStore(dir)
	require.NoError(t, err)
	l, err := openLog(disk.OS, t.TempDir(), osSegmentSize, hclog.NewNullLogger())
	require.NoError(t, err)
	defer l.Close()

	l.identity = s
	l.entryFormat = func(entry []byte) int {
		last, err := l.LastIndex()
		require.NoError(t, err)
		require.Less(t, last, uint64(4), "nobody looks any more")
		return int(entry[0])
	}

	for i, form := range []byte{1, 2, 1, newestFormat, 1} {
		batch := appendEntry(appendEntry([]byte{batchVersion}, []byte{1}), []byte{form})
		require.NoError(t, l.StoreLog(&raft.Log{Index: uint64(i + 1), Term: 1, Data: batch}))
		state, err := readState(disk.OS, dir)
		require.NoError(t, err)
		require.Equal(t, []int{1, 2, 2, newestFormat, newestFormat}[i], state.Format)
	}

	require.NoError(t, s.Close())
	s, err = OpenStore(dir)
	require.NoError(t, err)
	require.NoError(t, s.Require(newestFormat+1))
	require.NoError(t, s.Close())
	_, err = OpenStore(dir)
	var newer *NewerBuild
	require.ErrorAs(t, err, &newer)
	require.Equal(t, &NewerBuild{Dir: dir, Form: newestFormat + 1, Knows: newestFormat}, newer)
}

package consensus

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

func TestAFullFileIsReadWithoutItsWriter(t *testing.T) {
	t.Parallel()

	const first = 7
	w, err := newSegments(disk.OS, t.TempDir()).Create(types.SegmentInfo{ID: 1, BaseIndex: first, MinIndex: first, SizeLimit: 1 << 10})
	require.NoError(t, err)
	entry := func(i uint64) []types.LogEntry {
		return []types.LogEntry{{Index: i, Data: fmt.Append(nil, "entry ", i)}}
	}
	next := uint64(first)
	for full := false; !full; next++ {
		require.NoError(t, w.Append(entry(next)))
		full, _, err = w.Sealed()
		require.NoError(t, err)
	}

	require.IsType(t, fullFile{}, w.(*checkedWriter).file)
	require.Equal(t, next-1, w.LastIndex())

	for i := uint64(first); i < next; i++ {
		got, err := w.GetLog(i)
		require.NoError(t, err)
		require.Equal(t, entry(i)[0].Data, got.Bs)
	}

	for _, outside := range []uint64{first - 1, next} {
		_, err = w.GetLog(outside)
		require.ErrorIs(t, err, types.ErrNotFound)
	}

	require.ErrorIs(t, w.Append(entry(next)), types.ErrSealed)
	require.NoError(t, w.Close())
}

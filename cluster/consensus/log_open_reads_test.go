package consensus

import (
	"io/fs"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/raft-wal/types"
	"github.com/stretchr/testify/require"
)

func TestAFileIsClosedWhileItIsRead(t *testing.T) {
	t.Parallel()
	for _, reopened := range []bool{false, true} {
		var file types.SegmentReader
		var closeAtRead atomic.Bool
		on := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileReadAt && closeAtRead.Swap(false) {
				return file.Close()
			}
			return nil
		}))
		require.NoError(t, on.MkdirAll("log", 0o700))

		files := newSegments(on, "log")
		info := types.SegmentInfo{ID: 1, BaseIndex: 1, MinIndex: 1, MaxIndex: 1, SizeLimit: 1 << 10}
		w, err := files.Create(info)
		require.NoError(t, err)
		require.NoError(t, w.Append([]types.LogEntry{{Index: 1, Data: []byte("entry")}}))
		file = w
		if reopened {
			info.IndexStart, err = w.ForceSeal()
			require.NoError(t, err)
			require.NoError(t, w.Close())
			file, err = files.Open(info)
			require.NoError(t, err)
		}

		closeAtRead.Store(true)
		got, err := file.GetLog(1)
		require.NoError(t, err)
		require.Equal(t, "entry", string(got.Bs))

		_, err = file.GetLog(1)
		require.ErrorIs(t, err, fs.ErrClosed)
	}
}

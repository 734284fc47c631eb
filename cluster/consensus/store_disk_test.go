package consensus

import (
	"io/fs"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
)

func TestAFullDiskIsNamedWhenTheIdentityIsSaved(t *testing.T) {
	t.Parallel()

	full := false
	s, err := OpenStoreOn(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if full && op.Kind == errorfs.OpFileWrite {
			return &fs.PathError{Op: "write", Path: op.Path, Err: syscall.ENOSPC}
		}
		return nil
	})), "data")
	require.NoError(t, err)

	full = true
	require.ErrorAs(t, s.save(s.state), new(*DiskFailed))
}

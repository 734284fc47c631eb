package disk

import (
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestAnInterceptedOperationFailsWithoutEffect(t *testing.T) {
	t.Parallel()

	s := NewStalling(vfs.NewMem())
	f, err := s.Create("a", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	var seen []Ops
	s.Intercept(func(op Ops, _ string) error {
		seen = append(seen, op)
		return syscall.ENOSPC
	})

	_, write := f.Write([]byte("x"))
	_, stat := s.Stat("a")
	_, create := s.Create("b", vfs.WriteCategoryUnspecified)
	for _, err := range []error{write, stat, create, s.Rename("a", "b"), s.Remove("a"), s.RemoveAll("a"), f.Sync()} {
		require.ErrorIs(t, err, syscall.ENOSPC)
	}

	require.Equal(t, []Ops{Writes, Everything, Names, Names, Names, Names, Syncs}, seen)

	s.Intercept(nil)
	info, err := s.Stat("a")
	require.NoError(t, err)
	require.Zero(t, info.Size())
}

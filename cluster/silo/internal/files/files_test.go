package files

import (
	"bytes"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// shrinking is a disk of 1,000 MiB that has 8 MiB less each time that somebody asks.
type shrinking struct {
	disk.FS
	free uint64
}

func (s *shrinking) GetDiskUsage(string) (vfs.DiskUsage, error) {
	s.free -= 8 << 20
	return vfs.DiskUsage{AvailBytes: s.free, TotalBytes: 1000 << 20}, nil
}

func TestFilesLeaveRoomOnTheirDisk(t *testing.T) {
	d := &Directory{FS: &shrinking{vfs.NewMem(), 70 << 20}, Path: "/files"}
	require.NoError(t, d.Put(t.Context(), "c/small", strings.NewReader("bytes"), -1))
	require.ErrorContains(t, d.Put(t.Context(), "c/large", bytes.NewReader(make([]byte, 9<<20)), -1), "Make room")
}

func TestAForgedRecordNamesNoOtherFile(t *testing.T) {
	d := &Directory{FS: vfs.NewMem(), Path: "/files"}
	require.NoError(t, d.Put(t.Context(), "other/file", strings.NewReader("bytes"), -1))
	s := &Storage{provider: d, cluster: "own"}
	s.marked.Store(true)
	_, err := s.Get(t.Context(), "../other/file", 0)
	require.ErrorContains(t, err, "no name of a file's bytes")
	require.ErrorContains(t, s.Delete(t.Context(), "../other/file"), "no name of a file's bytes")
}

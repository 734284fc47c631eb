package disk

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestAnOperationThatDoesNotReturnIsNamed(t *testing.T) {
	t.Parallel()
	for ops, want := range map[Ops]string{Syncs: "sync", Writes: "write", Everything: "open"} {
		synctest.Test(t, func(t *testing.T) {
			stalling := NewStalling(vfs.NewMem())
			w := Watch(stalling)
			require.NoError(t, errors.Join(MakeDir(w, "silo-1"), MakeDir(w, "silo-10")))
			require.Zero(t, w.Pass(time.Hour))

			resume := stalling.Stall("silo-1", ops)
			done := make(chan error)
			go func() { done <- Replace(w, "silo-1/a", []byte("a")) }()
			synctest.Wait()
			require.Zero(t, w.Pass(time.Hour), "it may have begun a moment ago")

			for i := range time.Duration(3) {
				require.NoError(t, Replace(w, "silo-10/b", []byte("b")), "what returns does not hide it")
				require.Equal(t, Stalled{Op: want, Path: "silo-1/a.new", For: (i + 1) * time.Second}, w.Pass(time.Second))
			}

			resume()
			require.NoError(t, <-done)
			require.Zero(t, w.Pass(time.Second))
		})
	}
}

// loads notes the most bytes that one operation has moved.
type loads struct {
	File
	unsynced, most int
	broken         error
}

func (l *loads) Write(b []byte) (int, error) {
	l.unsynced += len(b)
	return l.File.Write(b)
}

func (l *loads) WriteAt(b []byte, at int64) (int, error) {
	l.unsynced += len(b)
	return l.File.WriteAt(b, at)
}

func (l *loads) SyncData() error {
	l.most = max(l.most, l.unsynced)
	l.unsynced = 0
	return l.broken
}

// On a slow disk, one sync of a whole snapshot would take longer than any limit.
func TestLargeFilesAreSyncedInPieces(t *testing.T) {
	t.Parallel()
	memory := vfs.NewMem()
	plain, err := memory.Create("large", Category)
	require.NoError(t, err)
	below := &loads{File: plain}
	f := &observedFile{File: below, observer: Watch(memory), name: "large"}
	half := bytes.Repeat([]byte("0123456"), maxChunk/5)
	n, err := f.Write(bytes.Clone(half)) // an FS may change what it is given
	require.NoError(t, err)
	require.Len(t, half, n)
	n, err = f.WriteAt(half, int64(len(half)))
	require.NoError(t, err)
	require.Len(t, half, n)
	require.NoError(t, f.SyncData())
	require.Equal(t, maxChunk, below.most)

	read := make([]byte, 2*len(half))
	n, err = f.ReadAt(read, 0)
	require.NoError(t, err)
	require.True(t, bytes.Equal(bytes.Repeat(half, 2), read[:n]))

	below.broken = errors.New("the disk is gone")
	_, err = f.Write(half)
	require.ErrorIs(t, err, below.broken, "the next sync would not say it again")
}

func TestAWatchAllocatesNothing(t *testing.T) {
	f, err := Watch(OS).Create(t.TempDir()+"/a", Category)
	require.NoError(t, err)
	b := []byte("a")
	require.Zero(t, testing.AllocsPerRun(100, func() { _, _ = f.WriteAt(b, 0) }))
	require.NoError(t, f.Close())
}

// A file that is lost with a power cut can only be missed if its watermark is not.
func TestTheFirstMarkOfAFileSurvivesAPowerCut(t *testing.T) {
	t.Parallel()

	memory := NewMemory()
	require.NoError(t, MakeDir(memory, "dir"))
	marks := OpenMarks(memory, "dir/synced")
	marks.Set("1.log", Mark{End: 1})
	marks.Set("2.log", Mark{End: 2})
	marks.Set("2.log", Mark{End: 3})
	require.ElementsMatch(t, []string{"1.log", "2.log"}, OpenMarks(memory.Cut(0, 1), "dir/synced").All())
}

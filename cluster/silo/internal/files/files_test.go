package files

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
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
	require.NoError(t, d.Put(withCreateFolder(t.Context()), "c/small", strings.NewReader("bytes"), -1))
	require.ErrorContains(t, d.Put(t.Context(), "c/large", bytes.NewReader(make([]byte, 9<<20)), -1), "Free up space")
}

// small is a disk of 400 MiB, of which files leave 20 MiB free.
type small struct {
	disk.FS
	free atomic.Int64
}

func (s *small) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(s.free.Load()), TotalBytes: 400 << 20}, nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestConcurrentUploadsLeaveTheReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		on := &small{FS: vfs.NewMem()}
		on.free.Store(22 << 20)
		d := &Directory{FS: on, Path: "/files"}
		var uploads sync.WaitGroup
		for i := range 20 {
			uploads.Go(func() {
				content := io.LimitReader(readerFunc(func(p []byte) (int, error) {
					time.Sleep(time.Second) // All uploads check the disk before any of them writes.
					on.free.Add(-int64(len(p)))
					return len(p), nil
				}), 3<<20)
				assert.ErrorIs(t, d.Put(withCreateFolder(t.Context()), fmt.Sprint("c/", i), content, 3<<20), errDiskFull)
			})
		}

		uploads.Wait()
		require.EqualValues(t, 20<<20, on.free.Load())
		require.Zero(t, d.reserved.Load())
	})
}

// scripted is a provider that calls a function for each request. The function has no context, so it ignores its end.
type scripted struct {
	seam.Provider
	put func(io.Reader) error
	get func(offset int64) io.Reader
}

func (s scripted) Put(_ context.Context, _ string, content io.Reader, _ int64) error {
	return s.put(content)
}

func (s scripted) Get(_ context.Context, _ string, offset int64) (io.ReadCloser, error) {
	return io.NopCloser(s.get(offset)), nil
}

var someName = seam.NewName([16]byte{1})

func storageOn(p seam.Provider) *Storage {
	s := &Storage{provider: p, cluster: "own"}
	s.markerFound.Store(true)
	return s
}

func TestATransferThatMovesHasNoTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(r io.Reader, pause time.Duration) io.Reader {
			return readerFunc(func(p []byte) (int, error) {
				time.Sleep(pause)
				return r.Read(p[:1])
			})
		}

		const text = "many slow bytes"
		s := storageOn(scripted{
			get: func(offset int64) io.Reader { return slow(strings.NewReader(text[offset:]), 9*time.Second) },
			put: func(content io.Reader) error {
				n, err := io.Copy(io.Discard, content)
				time.Sleep(time.Duration(n/slowestRate) * time.Second) // It sends its buffer.
				return err
			},
		})
		require.NoError(t, s.Put(t.Context(), someName, slow(strings.NewReader(text), time.Hour), -1), "a slow client")
		require.NoError(t, s.Put(t.Context(), someName, bytes.NewReader(make([]byte, 4<<20)), -1), "a slow provider")

		content, err := s.Get(t.Context(), someName, 0)
		require.NoError(t, err)
		defer content.Close()

		got, err := io.ReadAll(io.MultiReader(io.LimitReader(content, 10), slow(content, time.Hour)))
		require.NoError(t, err)
		require.Equal(t, text, string(got))
		require.NoError(t, s.timeouts.stalls.Err())
	})
}

func TestAnUploadIsRepeatedOnlyWhileItsContentIsUnread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var readers []io.Reader
		s := storageOn(scripted{put: func(content io.Reader) error {
			readers = append(readers, content)
			if len(readers) == 2 {
				_, err := readers[0].Read(make([]byte, 1))
				assert.Error(t, err, "the first attempt takes bytes of the second")
				_, _ = content.Read(make([]byte, 1))
			}

			return io.ErrUnexpectedEOF
		}})
		require.ErrorIs(t, s.Put(t.Context(), someName, strings.NewReader("bytes"), 5), io.ErrUnexpectedEOF)
		require.Len(t, readers, 2)
	})
}

// A network file system that hangs ignores contexts.
func TestAProviderThatHangsIsAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repaired := make(chan struct{})
		s := storageOn(scripted{
			put: func(io.Reader) error {
				<-repaired
				return nil
			},
			get: func(int64) io.Reader {
				<-repaired
				panic("a bug")
			},
		})

		upload := func() error { return s.Put(t.Context(), someName, strings.NewReader(""), 0) }
		download := func() error {
			content, _ := s.Get(t.Context(), someName, 0)
			defer content.Close()
			_, err := io.ReadAll(content)
			return err
		}

		began := time.Now()
		var all sync.WaitGroup
		for range maxBlocked - 1 {
			all.Go(func() { assert.ErrorIs(t, upload(), errStalled) })
		}

		require.ErrorIs(t, download(), errStalled)
		all.Wait()
		require.ErrorContains(t, upload(), "restart the silo")
		require.Equal(t, idleTimeout+wire.Grace, time.Since(began))

		close(repaired)
		synctest.Wait()
		require.NoError(t, upload())
		require.ErrorContains(t, download(), "a bug")
	})
}

func TestAForgedRecordNamesNoOtherFile(t *testing.T) {
	d := &Directory{FS: vfs.NewMem(), Path: "/files"}
	require.NoError(t, d.Put(withCreateFolder(t.Context()), "other/file", strings.NewReader("bytes"), -1))
	s := storageOn(d)
	_, err := s.Get(t.Context(), "../other/file", 0)
	require.ErrorContains(t, err, "not a valid name of a file's bytes")
	require.ErrorContains(t, s.Delete(t.Context(), "../other/file"), "not a valid name of a file's bytes")
}

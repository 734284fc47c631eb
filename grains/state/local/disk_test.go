package local

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/disk/pebblefs"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

func owner(n int) state.Owner {
	return state.Owner{Grain: wire.NewID("a.Kind", fmt.Sprint(n)), Silos: 1}
}

func value(n int) []byte { return bytes.Repeat([]byte{byte(n)}, 100<<10) }

func save(t *testing.T, s *Store, n int) error {
	_, err := s.Save(t.Context(), owner(n), state.Field{Number: 1}, state.Record{Value: value(n)})
	return err
}

func requireSaved(t *testing.T, s *Store, saves int, without string) {
	for n := range saves {
		found, err := s.Load(t.Context(), owner(n), []state.Field{{Number: 1}})
		require.NoError(t, err)
		require.True(t, bytes.Equal(value(n), found[0].Value), "save %d is lost, without %s", n, without)
	}

	require.NoError(t, s.Close())
}

// filled returns a disk with tables and several logs, of which pebble needs only the last.
func filled(t *testing.T) (on *disk.Memory, saves int) {
	on = disk.NewMemory()
	s, err := open(on, "states")
	require.NoError(t, err)

	for ; saves < 4; saves++ {
		require.NoError(t, dbOf(s).Flush())
		require.NoError(t, save(t, s, saves))
	}

	require.NoError(t, s.Close())
	return on, saves
}

func TestAnyFileIsMissing(t *testing.T) {
	t.Parallel()

	whole, saves := filled(t)
	names, err := whole.List("states")
	require.NoError(t, err)

	logs := map[bool]int{} // by whether they are missed
	for _, name := range names {
		on := whole.Cut(100, 1)
		path := whole.PathJoin("states", name)
		require.NoError(t, on.Remove(path))
		s, err := open(on, "states")
		if strings.HasSuffix(name, ".log") {
			logs[err != nil]++
		}

		if err != nil {
			require.ErrorContains(t, err, "Keep the directory")
			b, err := disk.Read(whole.MemFS, path, math.MaxInt32)
			require.NoError(t, err)
			require.NoError(t, disk.Replace(on, path, b))
			s, err = open(on, "states")
			require.NoError(t, err, "the refusal without %s has destroyed something", name)

			requireSaved(t, s, saves, name)
			continue
		}

		requireSaved(t, s, saves, name)
	}

	require.Equal(t, 1, logs[true])
	require.Positive(t, logs[false], "a power cut may leave the mark of a log that pebble has removed")
}

// Earlier releases wrote no marks.
func TestADirectoryWithoutMarksMissesItsLogs(t *testing.T) {
	t.Parallel()

	on, _ := filled(t)
	names, err := on.List("states")
	require.NoError(t, err)

	for _, name := range names {
		if name == "synced" || strings.HasSuffix(name, ".log") {
			require.NoError(t, on.Remove(on.PathJoin("states", name)))
		}
	}

	_, err = open(on, "states")
	require.ErrorContains(t, err, "the files *.log")
}

// creating is a file system that asks before it creates a file.
type creating struct {
	disk.FS
	ask func(name string) error
}

func (c creating) Create(name string, category vfs.DiskWriteCategory) (disk.File, error) {
	if err := c.ask(name); err != nil {
		return nil, err
	}
	return c.FS.Create(name, category)
}

// When pebble opens, it removes the old logs before it makes the new one.
func TestACrashWhileThereIsNoLog(t *testing.T) {
	t.Parallel()

	on, saves := filled(t)
	var crashed *disk.Memory
	_, err := open(creating{on, func(name string) error {
		if strings.HasSuffix(name, ".log") {
			require.Eventually(t, func() bool {
				names, err := on.List("states")
				return err == nil && !slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".log") })
			}, 30*time.Second, time.Millisecond)
			crashed = on.Cut(100, 1)
		}

		return nil
	}}, "states")
	require.ErrorIs(t, err, disk.ErrNoPower)

	withMarks := crashed.Cut(100, 1)
	without := crashed.Cut(100, 1)
	require.NoError(t, without.Remove("states/synced"))

	for _, on := range []*disk.Memory{withMarks, without} {
		s, err := open(on, "states")
		require.NoError(t, err)
		requireSaved(t, s, saves, "a log")
	}
}

func TestTooManyOpenFilesForAMoment(t *testing.T) {
	t.Parallel()

	var refused atomic.Bool
	s, err := open(creating{disk.NewMemory(), func(name string) error {
		if strings.HasSuffix(name, ".sst") && !refused.Swap(true) {
			return syscall.EMFILE
		}
		return nil
	}}, "states")
	require.NoError(t, err)
	require.NoError(t, save(t, s, 0))
	require.NoError(t, dbOf(s).Flush())
	require.True(t, refused.Load())
	require.NoError(t, save(t, s, 1))

	requireSaved(t, s, 2, "a free descriptor")
}

func TestNothingIsSavedOrLoadedAfterTheDiskHasFailed(t *testing.T) {
	t.Parallel()

	on, saves := filled(t)
	s, err := open(on, "states")
	require.NoError(t, err)
	after := on.Cut(0, 1)
	require.ErrorIs(t, save(t, s, saves), disk.ErrNoPower)

	_, err = s.Load(t.Context(), owner(0), []state.Field{{Number: 1}})
	require.ErrorIs(t, err, disk.ErrNoPower)
	_, err = s.CheckDisk(time.Second, time.Minute)
	require.ErrorIs(t, err, disk.ErrNoPower)
	require.ErrorIs(t, s.Ping(t.Context()), disk.ErrNoPower)
	require.Error(t, s.Close())

	s, err = open(after, "states")
	require.NoError(t, err)
	requireSaved(t, s, saves, "power")
	require.ErrorIs(t, save(t, s, saves), errClosed)
}

func TestADamagedTableIsNamed(t *testing.T) {
	t.Parallel()

	on := disk.NewMemory()
	s, err := open(on, "states")
	require.NoError(t, err)
	require.NoError(t, save(t, s, 0))
	require.NoError(t, dbOf(s).Compact(t.Context(), []byte{0}, []byte{0xff}, false)) // so no merge reads it first
	require.NoError(t, s.Close())

	names, err := on.List("states")
	require.NoError(t, err)
	path := on.PathJoin("states", names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") })])
	b, err := disk.Read(on.MemFS, path, math.MaxInt32)
	require.NoError(t, err)
	b[10]++
	require.NoError(t, disk.Replace(on, path, b))

	s, err = open(on, "states")
	require.NoError(t, err)
	_, loading := s.Load(t.Context(), owner(0), []state.Field{{Number: 1}})
	require.ErrorContains(t, loading, "restore a copy")

	_, _, raw := dbOf(s).Get(appendKey(nil, owner(0), state.Field{Number: 1}))
	for _, text := range []string{loading.Error(), pebblefs.Line("%s", []any{raw}), fmt.Sprint(s.Ping(t.Context())), fmt.Sprint(s.Close())} {
		require.Contains(t, text, path+" is damaged")
		require.NotContains(t, text, "carrier")
	}
}

package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

const tornSegment = 1024

func entryAt(index uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Data: bytes.Repeat([]byte{byte(index)}, size)}
}

// tear is a log's files before an append that seals one of them, and that file after it.
type tear struct {
	before map[string][]byte
	kept   uint64 // entries before the append
	name   string
	from   int // where the append begins
	whole  []byte
}

func newTear(t *testing.T, kept uint64, seal func(*raftLog) error) tear {
	on := vfs.NewMem()
	c := tear{before: map[string][]byte{}, kept: kept}
	l, err := openLog(on, "log", tornSegment, hclog.NewNullLogger())
	require.NoError(t, err)

	for i := range kept {
		require.NoError(t, l.StoreLog(entryAt(i+1, 200)))
	}

	names, err := on.List("log")
	require.NoError(t, err)

	for _, name := range names {
		c.before[name], err = disk.Read(on, path.Join("log", name), 1<<20)
		require.NoError(t, err)
		if strings.HasSuffix(name, segmentSuffix) {
			c.name, c.from = name, len(c.before[name])
		}
	}

	require.NoError(t, seal(l))
	require.NoError(t, l.Close())
	c.whole, err = disk.Read(on, path.Join("log", c.name), 1<<20)
	require.NoError(t, err)
	held, err := readSegment(bytes.NewReader(c.whole))
	require.NoError(t, err)
	require.NotZero(t, held.indexOffset, "the append has sealed the file")

	return c
}

// survives opens the log with what a power cut has left of the file. The log must go on, also after another power cut.
func (c tear) survives(t *testing.T, left []byte, what string) {
	if bytes.Equal(left, c.whole) {
		return // only zeros were lost
	}

	mem := vfs.NewCrashableMem()
	require.NoError(t, disk.MakeDir(mem, "log"))

	for name, b := range c.before {
		if name == c.name {
			b = left
		}
		require.NoError(t, disk.Replace(mem, path.Join("log", name), slices.Clone(b)))
	}

	last := c.kept
	for round := range 2 {
		l, err := openLog(mem, "log", tornSegment, hclog.NewNullLogger())
		require.NoError(t, err, what)
		found, err := l.LastIndex()
		require.NoError(t, err, what)
		require.Equal(t, last, found, what)

		for i := range last {
			var e raft.Log
			require.NoError(t, l.GetLog(i+1, &e), what)
			require.Equal(t, byte(i+1), e.Data[0], what)
		}

		if round == 0 {
			held, err := disk.Read(mem.CrashClone(vfs.CrashCloneCfg{}), path.Join("log", c.name), 1<<20)
			require.NoError(t, err)
			defer func() { require.Empty(t, bytes.Trim(held[c.from:], "\x00"), "%s: the rest is erased for good", what) }()
		} else if last > 1 { // this seals the file
			require.NoError(t, l.DeleteRange(last, last), what)
			last--
		}

		last++
		require.NoError(t, l.StoreLog(entryAt(last, 10)), what)
		mem = mem.CrashClone(vfs.CrashCloneCfg{})
		require.NoError(t, l.Close(), what)
	}
}

// A power cut leaves any part of the append that seals a file.
func TestATornSealingAppend(t *testing.T) {
	t.Parallel()
	fill := func(from uint64, size int) func(*raftLog) error {
		return func(l *raftLog) error {
			return l.StoreLogs([]*raft.Log{entryAt(from, size), entryAt(from+1, size), entryAt(from+2, size)})
		}
	}

	for name, c := range map[string]tear{
		"after others":    newTear(t, 3, fill(4, 100)),
		"the first":       newTear(t, 0, fill(1, 320)),
		"of a truncation": newTear(t, 3, func(l *raftLog) error { return l.DeleteRange(3, 3) }),
	} {
		t.Run(name, func(t *testing.T) {
			for end := c.from; end < len(c.whole); end++ {
				if end%frameHeaderSize != 0 && end < len(c.whole)-64 {
					continue // frames begin at multiples of 8; the index and the checksum are cut at each byte
				}
				c.survives(t, c.whole[:end], fmt.Sprint("the file ends at ", end))
				c.survives(t, append(slices.Clone(c.whole[:end]), make([]byte, len(c.whole)-end)...), fmt.Sprint("zeros from ", end))
			}

			for at := c.from; at < len(c.whole); at += 32 {
				for _, size := range []int{32, 256} {
					left := slices.Clone(c.whole)
					clear(left[at:min(at+size, len(left))])
					c.survives(t, left, fmt.Sprint(size, " bytes are lost at ", at))
				}
			}
		})
	}
}

// A process is killed between a write and its sync. The next one finds the entries, and tells the leader that it has them.
func TestWhatALogOpensWithSurvivesAPowerCut(t *testing.T) {
	t.Parallel()
	c := newTear(t, 3, func(l *raftLog) error { return l.StoreLog(entryAt(4, 400)) })
	for name, run := range map[string]struct {
		synced int
		left   []byte
		last   uint64
	}{
		"an append":         {0, c.before[c.name], 3},
		"an append to seal": {c.from, c.whole, 4},
	} {
		mem := vfs.NewCrashableMem()
		require.NoError(t, disk.MakeDir(mem, "log"))

		for file, b := range c.before {
			if file != c.name && file != syncedFile {
				require.NoError(t, disk.Replace(mem, path.Join("log", file), slices.Clone(b)))
			}
		}

		f, err := mem.Create(path.Join("log", c.name), disk.Category)
		require.NoError(t, err)
		_, err = f.Write(slices.Clone(run.left[:run.synced]))
		require.NoError(t, errors.Join(err, f.Sync()))
		_, err = f.Write(slices.Clone(run.left[run.synced:]))
		require.NoError(t, errors.Join(err, f.Close()))

		for range 2 {
			l, err := openLog(mem, "log", tornSegment, hclog.NewNullLogger())
			require.NoError(t, err, name)
			last, err := l.LastIndex()
			require.NoError(t, err)
			require.Equal(t, run.last, last, name)

			mem = mem.CrashClone(vfs.CrashCloneCfg{})
			require.NoError(t, l.Close())
		}
	}
}

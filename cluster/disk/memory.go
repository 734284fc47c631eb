package disk

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrNoPower is the error with which operations on a [Memory] fail after its power was cut.
var ErrNoPower = errors.New("the disk has no power")

// Memory is a file system in memory whose power can be cut, for tests. Silos that share a Memory lose power at the same moment.
type Memory struct {
	*vfs.MemFS
	mu  sync.RWMutex // Cut holds the write lock, and each operation that needs power holds the read lock
	off bool
}

// NewMemory returns an empty Memory.
func NewMemory() *Memory { return &Memory{MemFS: vfs.NewCrashableMem()} }

// Cut cuts the power, and returns the file system as it is after a restart. The result contains everything that was synced. Of
// the other 4 KiB blocks and directory entries it contains about unsynced percent, chosen by seed. From then on operations on m
// fail, so that nothing more is acknowledged.
func (m *Memory) Cut(unsynced int, seed uint64) *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.off = true
	return &Memory{MemFS: m.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rand.New(rand.NewPCG(seed, 0))})}
}

// ifPowered runs an operation, or returns ErrNoPower if the power is off.
func (m *Memory) ifPowered(do func() error) error {
	m.mu.RLock()
	defer m.mu.RUnlock()

	if m.off {
		return ErrNoPower
	}

	return do()
}

func (m *Memory) open(open func() (File, error)) (File, error) {
	var f File
	err := m.ifPowered(func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}

	return &memoryFile{f, m}, nil
}

// Unwrap implements FS.
func (m *Memory) Unwrap() FS { return nil }

// Create implements FS.
func (m *Memory) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	return m.open(func() (File, error) { return m.MemFS.Create(name, c) })
}

// Open implements FS.
func (m *Memory) Open(name string, o ...vfs.OpenOption) (File, error) {
	return m.open(func() (File, error) { return m.MemFS.Open(name, o...) })
}

// OpenReadWrite implements FS.
func (m *Memory) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (File, error) {
	return m.open(func() (File, error) { return m.MemFS.OpenReadWrite(name, c, o...) })
}

// ReuseForWrite implements FS.
func (m *Memory) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (File, error) {
	return m.open(func() (File, error) { return m.MemFS.ReuseForWrite(old, name, c) })
}

// OpenDir implements FS.
func (m *Memory) OpenDir(name string) (File, error) {
	return m.open(func() (File, error) { return m.MemFS.OpenDir(name) })
}

// Link implements FS.
func (m *Memory) Link(old, name string) error {
	return m.ifPowered(func() error { return m.MemFS.Link(old, name) })
}

// Rename implements FS.
func (m *Memory) Rename(old, name string) error {
	return m.ifPowered(func() error { return m.MemFS.Rename(old, name) })
}

// Remove implements FS.
func (m *Memory) Remove(name string) error {
	return m.ifPowered(func() error { return m.MemFS.Remove(name) })
}

// RemoveAll implements FS.
func (m *Memory) RemoveAll(name string) error {
	return m.ifPowered(func() error { return m.MemFS.RemoveAll(name) })
}

// MkdirAll implements FS.
func (m *Memory) MkdirAll(name string, perm os.FileMode) error {
	return m.ifPowered(func() error { return m.MemFS.MkdirAll(name, perm) })
}

// Lock implements FS.
func (m *Memory) Lock(name string) (unlock io.Closer, err error) {
	err = m.ifPowered(func() error {
		unlock, err = m.MemFS.Lock(name)
		return err
	})
	return unlock, err
}

// memoryFile is a file that cannot be written without power. It can still be read and closed.
type memoryFile struct {
	File
	fs *Memory
}

func (f *memoryFile) Write(b []byte) (n int, err error) {
	err = f.fs.ifPowered(func() error {
		n, err = f.File.Write(b)
		return err
	})
	return n, err
}

func (f *memoryFile) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.fs.ifPowered(func() error {
		n, err = f.File.WriteAt(b, offset)
		return err
	})
	return n, err
}

func (f *memoryFile) Sync() error     { return f.fs.ifPowered(f.File.Sync) }
func (f *memoryFile) SyncData() error { return f.fs.ifPowered(f.File.SyncData) }

func (f *memoryFile) SyncTo(n int64) (full bool, err error) {
	err = f.fs.ifPowered(func() error {
		full, err = f.File.SyncTo(n)
		return err
	})
	return full, err
}

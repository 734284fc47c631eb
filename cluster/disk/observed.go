package disk

import (
	"io"
	"os"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// observed wraps a file system, and calls an observer before and after each operation, on the caller's goroutine. Watched uses it
// to detect operations that hang, and Stalling to make them hang or fail in tests. Large reads and writes are split into chunks,
// with syncs between the writes, so that no single operation takes long on a working disk.

// opKind is a kind of disk operation that may hang.
type opKind struct {
	name  string // the name that errors use
	class Ops
}

var (
	opOpen   = opKind{"open", Everything}
	opCreate = opKind{"open", Names}
	opRead   = opKind{"read", Everything}
	opWrite  = opKind{"write", Writes}
	opSync   = opKind{"sync", Syncs}
	opClose  = opKind{"close", Everything}
	opRename = opKind{"rename", Names}
	opList   = opKind{"list", Everything}
)

// observer is notified of each operation, on the goroutine that performs it. end receives the value that begin has returned. If
// begin fails, the operation fails without being performed, and end is not called.
type observer interface {
	begin(op opKind, name string) (int, error)
	end(int)
}

func observe(obs observer, op opKind, name string, do func() error) error {
	token, err := obs.begin(op, name)
	if err != nil {
		return err
	}
	defer obs.end(token)

	return do()
}

// observed is a file system that reports its operations to an observer. Removals are not reported, because removing a large file
// takes long even on a healthy disk.
type observed struct {
	FS
	observer observer
}

// Unwrap implements FS.
func (o observed) Unwrap() FS { return o.FS }

func (o observed) open(op opKind, name string, open func() (File, error)) (File, error) {
	var f File
	err := observe(o.observer, op, name, func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}

	return &observedFile{File: f, observer: o.observer, name: name}, nil
}

// Create implements FS.
func (o observed) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	return o.open(opCreate, name, func() (File, error) { return o.FS.Create(name, c) })
}

// Open implements FS.
func (o observed) Open(name string, options ...vfs.OpenOption) (File, error) {
	return o.open(opOpen, name, func() (File, error) { return o.FS.Open(name, options...) })
}

// OpenReadWrite implements FS.
func (o observed) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (File, error) {
	return o.open(opCreate, name, func() (File, error) { return o.FS.OpenReadWrite(name, c, options...) })
}

// OpenDir implements FS.
func (o observed) OpenDir(name string) (File, error) {
	return o.open(opOpen, name, func() (File, error) { return o.FS.OpenDir(name) })
}

// ReuseForWrite implements FS.
func (o observed) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (File, error) {
	return o.open(opRename, name, func() (File, error) { return o.FS.ReuseForWrite(old, name, c) })
}

// Link implements FS.
func (o observed) Link(old, name string) error {
	return observe(o.observer, opRename, name, func() error { return o.FS.Link(old, name) })
}

// Rename implements FS.
func (o observed) Rename(old, name string) error {
	return observe(o.observer, opRename, name, func() error { return o.FS.Rename(old, name) })
}

// MkdirAll implements FS.
func (o observed) MkdirAll(dir string, mode os.FileMode) error {
	return observe(o.observer, opCreate, dir, func() error { return o.FS.MkdirAll(dir, mode) })
}

// Lock implements FS.
func (o observed) Lock(name string) (lock io.Closer, err error) {
	err = observe(o.observer, opOpen, name, func() error {
		lock, err = o.FS.Lock(name)
		return err
	})
	return lock, err
}

// List implements FS.
func (o observed) List(dir string) (names []string, err error) {
	err = observe(o.observer, opList, dir, func() error {
		names, err = o.FS.List(dir)
		return err
	})
	return names, err
}

// Stat implements FS.
func (o observed) Stat(name string) (info vfs.FileInfo, err error) {
	err = observe(o.observer, opList, name, func() error {
		info, err = o.FS.Stat(name)
		return err
	})
	return info, err
}

// maxChunk is the maximum number of bytes that one read, write or sync transfers. So the duration of an operation shows whether
// the disk works, and does not depend on the size of a snapshot.
const maxChunk = 8 << 20

// observedFile is written by one goroutine at a time, and synced by any.
type observedFile struct {
	File
	observer observer
	name     string
	unsynced atomic.Int64 // bytes written since the last sync
}

// inChunks reads or writes b in chunks. It calls transfer with each chunk and the offset of that chunk in b.
func (f *observedFile) inChunks(op opKind, b []byte, transfer func(b []byte, chunkOffset int64) (int, error)) (n int, err error) {
	for {
		chunk := b[n:min(n+maxChunk, len(b))]
		// Sync before more than maxChunk bytes are unsynced. The sync resets the count, so this chunk is counted again.
		if op == opWrite && f.unsynced.Add(int64(len(chunk))) > maxChunk {
			if err := f.SyncData(); err != nil {
				return n, err
			}
			f.unsynced.Add(int64(len(chunk)))
		}

		transferred := 0
		err := observe(f.observer, op, f.name, func() (err error) {
			transferred, err = transfer(chunk, int64(n))
			return err
		})

		n += transferred
		if err != nil || transferred < len(chunk) || n == len(b) {
			return n, err
		}
	}
}

func (f *observedFile) Read(b []byte) (n int, err error) {
	err = observe(f.observer, opRead, f.name, func() error {
		n, err = f.File.Read(b[:min(len(b), maxChunk)])
		return err
	})
	return n, err
}

func (f *observedFile) ReadAt(b []byte, offset int64) (int, error) {
	return f.inChunks(opRead, b, func(b []byte, chunkOffset int64) (int, error) { return f.File.ReadAt(b, offset+chunkOffset) })
}

func (f *observedFile) Write(b []byte) (int, error) {
	return f.inChunks(opWrite, b, func(b []byte, _ int64) (int, error) { return f.File.Write(b) })
}

func (f *observedFile) WriteAt(b []byte, offset int64) (int, error) {
	return f.inChunks(opWrite, b, func(b []byte, chunkOffset int64) (int, error) { return f.File.WriteAt(b, offset+chunkOffset) })
}

func (f *observedFile) Preallocate(offset, length int64) error {
	return observe(f.observer, opWrite, f.name, func() error { return f.File.Preallocate(offset, length) })
}

func (f *observedFile) Sync() error {
	f.unsynced.Store(0)
	return observe(f.observer, opSync, f.name, f.File.Sync)
}

func (f *observedFile) SyncData() error {
	f.unsynced.Store(0)
	return observe(f.observer, opSync, f.name, f.File.SyncData)
}

func (f *observedFile) SyncTo(length int64) (full bool, err error) {
	err = observe(f.observer, opSync, f.name, func() error {
		full, err = f.File.SyncTo(length)
		return err
	})
	return full, err
}

func (f *observedFile) Close() error {
	return observe(f.observer, opClose, f.name, f.File.Close)
}

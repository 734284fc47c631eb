package disk

import (
	"io"
	"os"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// observed wraps a file system, and calls an observer before and after each operation, on the caller's goroutine. Watched
// uses that to find operations that hang, and Stalling to make them hang in tests. Large reads and writes are split into
// pieces, with syncs between the writes, so that no single operation takes long on a working disk.

// The operations that a disk may not return from, as errors name them.
const (
	opOpen  = "open"
	opRead  = "read"
	opWrite = "write"
	opSync  = "sync"
	opClose = "close"
	opName  = "rename"
	opList  = "list"
)

// observer is told of each operation, on the goroutine that makes it. End gets what begin has returned.
type observer interface {
	begin(op, name string) int
	end(int)
}

// observed is a file system whose operations are told to an observer. Removals are not: that of a large file takes long on a
// good disk too.
type observed struct {
	FS
	by observer
}

// Unwrap implements FS.
func (o observed) Unwrap() FS { return o.FS }

func (o observed) open(op, name string, open func() (File, error)) (File, error) {
	defer o.by.end(o.by.begin(op, name))
	f, err := open()
	if err != nil {
		return nil, err
	}
	return &observedFile{File: f, by: o.by, name: name}, nil
}

// Create implements FS.
func (o observed) Create(name string, c vfs.DiskWriteCategory) (File, error) {
	return o.open(opOpen, name, func() (File, error) { return o.FS.Create(name, c) })
}

// Open implements FS.
func (o observed) Open(name string, options ...vfs.OpenOption) (File, error) {
	return o.open(opOpen, name, func() (File, error) { return o.FS.Open(name, options...) })
}

// OpenReadWrite implements FS.
func (o observed) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (File, error) {
	return o.open(opOpen, name, func() (File, error) { return o.FS.OpenReadWrite(name, c, options...) })
}

// OpenDir implements FS.
func (o observed) OpenDir(name string) (File, error) {
	return o.open(opOpen, name, func() (File, error) { return o.FS.OpenDir(name) })
}

// ReuseForWrite implements FS.
func (o observed) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (File, error) {
	return o.open(opName, name, func() (File, error) { return o.FS.ReuseForWrite(old, name, c) })
}

// Link implements FS.
func (o observed) Link(old, name string) error {
	defer o.by.end(o.by.begin(opName, name))
	return o.FS.Link(old, name)
}

// Rename implements FS.
func (o observed) Rename(old, name string) error {
	defer o.by.end(o.by.begin(opName, name))
	return o.FS.Rename(old, name)
}

// MkdirAll implements FS.
func (o observed) MkdirAll(dir string, mode os.FileMode) error {
	defer o.by.end(o.by.begin(opOpen, dir))
	return o.FS.MkdirAll(dir, mode)
}

// Lock implements FS.
func (o observed) Lock(name string) (io.Closer, error) {
	defer o.by.end(o.by.begin(opOpen, name))
	return o.FS.Lock(name)
}

// List implements FS.
func (o observed) List(dir string) ([]string, error) {
	defer o.by.end(o.by.begin(opList, dir))
	return o.FS.List(dir)
}

// Stat implements FS.
func (o observed) Stat(name string) (vfs.FileInfo, error) {
	defer o.by.end(o.by.begin(opList, name))
	return o.FS.Stat(name)
}

// piece is how many bytes one read, write or sync moves at most. So the time of an operation tells whether the disk works,
// and not how large a snapshot is.
const piece = 8 << 20

// observedFile is written by one goroutine at a time, and synced by any.
type observedFile struct {
	File
	by       observer
	name     string
	unsynced atomic.Int64 // bytes
}

// pieces reads or writes b in pieces. At is where a piece begins in b.
func (f *observedFile) pieces(op string, b []byte, move func(b []byte, at int64) (int, error)) (n int, err error) {
	for {
		next := b[n:min(n+piece, len(b))]
		// Sync before more than a piece is unsynced. The sync resets the count, so this piece is counted again.
		if op == opWrite && f.unsynced.Add(int64(len(next))) > piece {
			if err := f.SyncData(); err != nil {
				return n, err
			}
			f.unsynced.Add(int64(len(next)))
		}
		began := f.by.begin(op, f.name)
		moved, err := move(next, int64(n))
		f.by.end(began)
		if n += moved; err != nil || moved < len(next) || n == len(b) {
			return n, err
		}
	}
}

func (f *observedFile) Read(b []byte) (int, error) {
	defer f.by.end(f.by.begin(opRead, f.name))
	return f.File.Read(b[:min(len(b), piece)])
}

func (f *observedFile) ReadAt(b []byte, offset int64) (int, error) {
	return f.pieces(opRead, b, func(b []byte, at int64) (int, error) { return f.File.ReadAt(b, offset+at) })
}

func (f *observedFile) Write(b []byte) (int, error) {
	return f.pieces(opWrite, b, func(b []byte, _ int64) (int, error) { return f.File.Write(b) })
}

func (f *observedFile) WriteAt(b []byte, offset int64) (int, error) {
	return f.pieces(opWrite, b, func(b []byte, at int64) (int, error) { return f.File.WriteAt(b, offset+at) })
}

func (f *observedFile) Preallocate(offset, length int64) error {
	defer f.by.end(f.by.begin(opWrite, f.name))
	return f.File.Preallocate(offset, length)
}

func (f *observedFile) Sync() error {
	defer f.by.end(f.by.begin(opSync, f.name))
	f.unsynced.Store(0)
	return f.File.Sync()
}

func (f *observedFile) SyncData() error {
	defer f.by.end(f.by.begin(opSync, f.name))
	f.unsynced.Store(0)
	return f.File.SyncData()
}

func (f *observedFile) SyncTo(length int64) (bool, error) {
	defer f.by.end(f.by.begin(opSync, f.name))
	return f.File.SyncTo(length)
}

func (f *observedFile) Close() error {
	defer f.by.end(f.by.begin(opClose, f.name))
	return f.File.Close()
}

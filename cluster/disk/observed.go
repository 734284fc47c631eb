package disk

import (
	"io"
	"os"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// observed wraps a file system, and calls an observer before and after each operation, on the caller's goroutine. Watched
// uses that to find operations that hang, and Stalling to make them hang or fail in tests. Large reads and writes are split into
// pieces, with syncs between the writes, so that no single operation takes long on a working disk.

// action is a kind of operation that a disk may not return from.
type action struct {
	name  string // as errors name it
	class Ops
}

var (
	opOpen   = action{"open", Everything}
	opCreate = action{"open", Names}
	opRead   = action{"read", Everything}
	opWrite  = action{"write", Writes}
	opSync   = action{"sync", Syncs}
	opClose  = action{"close", Everything}
	opName   = action{"rename", Names}
	opList   = action{"list", Everything}
)

// observer is told of each operation, on the goroutine that makes it. End gets what begin has returned. If begin fails,
// the operation fails without taking place, and end is not called.
type observer interface {
	begin(op action, name string) (int, error)
	end(int)
}

func observe(by observer, op action, name string, do func() error) error {
	began, err := by.begin(op, name)
	if err != nil {
		return err
	}
	defer by.end(began)

	return do()
}

// observed is a file system whose operations are told to an observer. Removals are not: that of a large file takes long on a
// good disk too.
type observed struct {
	FS
	by observer
}

// Unwrap implements FS.
func (o observed) Unwrap() FS { return o.FS }

func (o observed) open(op action, name string, open func() (File, error)) (File, error) {
	var f File
	err := observe(o.by, op, name, func() (err error) {
		f, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}

	return &observedFile{File: f, by: o.by, name: name}, nil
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
	return o.open(opName, name, func() (File, error) { return o.FS.ReuseForWrite(old, name, c) })
}

// Link implements FS.
func (o observed) Link(old, name string) error {
	return observe(o.by, opName, name, func() error { return o.FS.Link(old, name) })
}

// Rename implements FS.
func (o observed) Rename(old, name string) error {
	return observe(o.by, opName, name, func() error { return o.FS.Rename(old, name) })
}

// MkdirAll implements FS.
func (o observed) MkdirAll(dir string, mode os.FileMode) error {
	return observe(o.by, opCreate, dir, func() error { return o.FS.MkdirAll(dir, mode) })
}

// Lock implements FS.
func (o observed) Lock(name string) (lock io.Closer, err error) {
	err = observe(o.by, opOpen, name, func() error {
		lock, err = o.FS.Lock(name)
		return err
	})
	return lock, err
}

// List implements FS.
func (o observed) List(dir string) (names []string, err error) {
	err = observe(o.by, opList, dir, func() error {
		names, err = o.FS.List(dir)
		return err
	})
	return names, err
}

// Stat implements FS.
func (o observed) Stat(name string) (info vfs.FileInfo, err error) {
	err = observe(o.by, opList, name, func() error {
		info, err = o.FS.Stat(name)
		return err
	})
	return info, err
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
func (f *observedFile) pieces(op action, b []byte, move func(b []byte, at int64) (int, error)) (n int, err error) {
	for {
		next := b[n:min(n+piece, len(b))]
		// Sync before more than a piece is unsynced. The sync resets the count, so this piece is counted again.
		if op == opWrite && f.unsynced.Add(int64(len(next))) > piece {
			if err := f.SyncData(); err != nil {
				return n, err
			}
			f.unsynced.Add(int64(len(next)))
		}

		moved := 0
		err := observe(f.by, op, f.name, func() (err error) {
			moved, err = move(next, int64(n))
			return err
		})

		n += moved
		if err != nil || moved < len(next) || n == len(b) {
			return n, err
		}
	}
}

func (f *observedFile) Read(b []byte) (n int, err error) {
	err = observe(f.by, opRead, f.name, func() error {
		n, err = f.File.Read(b[:min(len(b), piece)])
		return err
	})
	return n, err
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
	return observe(f.by, opWrite, f.name, func() error { return f.File.Preallocate(offset, length) })
}

func (f *observedFile) Sync() error {
	f.unsynced.Store(0)
	return observe(f.by, opSync, f.name, f.File.Sync)
}

func (f *observedFile) SyncData() error {
	f.unsynced.Store(0)
	return observe(f.by, opSync, f.name, f.File.SyncData)
}

func (f *observedFile) SyncTo(length int64) (full bool, err error) {
	err = observe(f.by, opSync, f.name, func() error {
		full, err = f.File.SyncTo(length)
		return err
	})
	return full, err
}

func (f *observedFile) Close() error {
	return observe(f.by, opClose, f.name, f.File.Close)
}

package pebblefs

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// FS is the file system of one database: one that never fails while it is written.
//
// Pebble ends the process when it cannot write its log, sync the directory of a new one, or close the old
// one (rotateWAL panics while its own mutex is unlocked, which no recover mends), and it tries a failed
// flush again without a pause. So the first failure is noted, and from then on what
// pebble writes is forgotten: new files are made in memory, old ones stay as they are, nothing is removed.
// The owner acknowledges nothing any more, because it looks at [FS.Err] after pebble said that all is well;
// and since nothing reaches the disk after the failure, what is found there when the database is opened again
// is what was written up to some moment, and all that was acknowledged.
//
// The last steps of pebble.Open must not fail either: it would return without stopping its background work, which then
// panics. They rename a file and list the directory.
//
// Failures to read, to lock and to make the directory are pebble's to handle, and told to it.
type FS struct {
	vfs.FS
	on      vfs.FS // what Open was given
	dir     string
	memory  vfs.FS      // holds what is made after the failure
	synced  *disk.Marks // set after each sync of a log or manifest, and compared by check at the next Open
	failure atomic.Pointer[error]
	tell    func(error)
	purges  atomic.Int32 // calls of Purge.Run that are under way; meanwhile no log is reused
}

// Open returns the file system for the database in a directory, which must be there. It fails if a file is damaged or missing,
// and changes nothing. Tell is told of the first failure from then on.
func Open(on vfs.FS, dir string, tell func(error)) (*FS, error) {
	d := &FS{FS: on, on: on, dir: dir, memory: vfs.NewMem(), synced: disk.OpenMarks(on, on.PathJoin(dir, SyncedFile)), tell: tell}
	if err := d.check(); err != nil {
		return nil, err
	}

	d.FS = lister{on, d} // The check above must see a failure.
	return d, d.memory.MkdirAll(dir, 0o755)
}

// Close is called after the database was closed.
func (d *FS) Close() error { return d.synced.Close() }

// Fail notes why nothing more becomes durable. The first reason counts.
func (d *FS) Fail(err error) {
	if d.failure.CompareAndSwap(nil, &err) {
		d.tell(err)
	}
}

// Err is why nothing more becomes durable, or nil.
func (d *FS) Err() error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// isTable says whether pebble can make a file anew if it cannot be written.
func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

// tablePause is the time between two tries to create a table.
const tablePause = 100 * time.Millisecond

// writes wraps a file that pebble will write from its beginning. For a log or a manifest it starts a checksum for its marks.
func (d *FS) writes(f vfs.File, name string) *written {
	w := &written{File: f, disk: d, name: name}
	if base := d.FS.PathBase(name); hasRecords(base) {
		w.log, w.sum = base, xxh3.New()
	}
	return w
}

// renew forgets the mark of a file that pebble writes anew, as after a crash during the creation of a database.
func (d *FS) renew(name string) {
	if !d.failed() {
		if err := d.synced.Renew(d.FS.PathBase(name)); err != nil {
			d.note("drop the mark of", name, err)
		}
	}
}

func (d *FS) failed() bool { return d.Err() != nil }

// note notes the failure of an operation.
func (d *FS) note(what, name string, err error) {
	d.Fail(fmt.Errorf("%s %s: %w", what, name, err))
}

// Unwrap implements vfs.FS.
func (d *FS) Unwrap() vfs.FS { return d.on }

// Create implements vfs.FS.
func (d *FS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	d.renew(name)
	if !d.failed() {
		f, err := d.FS.Create(name, c)
		if err == nil {
			return d.writes(f, name), nil
		}

		if isTable(name) && (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)) {
			time.Sleep(tablePause) // too many files are open, which may pass: pebble tries again
			return nil, err
		}

		d.note("create", name, err)
	}

	return d.memory.Create(name, c)
}

// ReuseForWrite implements vfs.FS.
func (d *FS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if d.purges.Load() > 0 { // the end of a reused log has old records
		if err := d.Remove(old); err != nil {
			d.note("remove", old, err)
		}
		return d.Create(name, c)
	}

	d.renew(name)
	if !d.failed() {
		d.synced.Drop(d.FS.PathBase(old))
		f, err := d.FS.ReuseForWrite(old, name, c)
		if err == nil {
			return d.writes(f, name), nil
		}

		d.note("rename", old, err)
	}

	return d.memory.Create(name, c)
}

// OpenReadWrite implements vfs.FS.
func (d *FS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	if !d.failed() {
		f, err := d.FS.OpenReadWrite(name, c, o...)
		if err == nil {
			return &written{File: f, disk: d, name: name}, nil
		}
		d.note("open", name, err)
	}

	return d.memory.OpenReadWrite(name, c, o...)
}

// OpenDir implements vfs.FS.
func (d *FS) OpenDir(name string) (vfs.File, error) {
	f, err := d.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &written{File: f, disk: d, name: name}, nil
}

// Open implements vfs.FS.
func (d *FS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	if d.failed() {
		if f, err := d.memory.Open(name, o...); err == nil {
			return f, nil
		}
	}

	return d.FS.Open(name, o...)
}

// Stat implements vfs.FS.
func (d *FS) Stat(name string) (vfs.FileInfo, error) {
	if d.failed() {
		if i, err := d.memory.Stat(name); err == nil {
			return i, nil
		}
	}

	return d.FS.Stat(name)
}

// Link implements vfs.FS. After a failure it works in memory, and says that it did it.
func (d *FS) Link(old, name string) error {
	if d.failed() {
		_ = d.memory.Link(old, name)
		return nil
	}
	return d.FS.Link(old, name)
}

// Rename implements vfs.FS. After a failure it works in memory, and says that it did it.
func (d *FS) Rename(old, name string) error {
	if !d.failed() {
		err := d.FS.Rename(old, name)
		if err == nil {
			return nil
		}
		d.note("rename", old, err)
	}

	_ = d.memory.Rename(old, name)
	return nil
}

// lister is the file system below an FS. List is its method, so that it stays in the method set of an FS value.
type lister struct {
	vfs.FS
	disk *FS
}

// List notes a failure to list the database's directory, and then lists what is in memory.
func (l lister) List(dir string) ([]string, error) {
	names, err := l.FS.List(dir)
	if err != nil && dir == l.disk.dir {
		l.disk.note("list", dir, err)
		return l.disk.memory.List(dir)
	}

	return names, err
}

// Remove implements vfs.FS. After a failure it works in memory, and says that it did it.
func (d *FS) Remove(name string) error {
	if d.failed() {
		_ = d.memory.Remove(name)
		return nil
	}

	d.synced.Drop(d.FS.PathBase(name))
	return d.FS.Remove(name)
}

// RemoveAll implements vfs.FS. After a failure it works in memory, and says that it did it.
func (d *FS) RemoveAll(name string) error {
	if d.failed() {
		_ = d.memory.RemoveAll(name)
		return nil
	}
	return d.FS.RemoveAll(name)
}

// written is a file that pebble writes, or a directory that it syncs.
type written struct {
	vfs.File
	disk *FS
	name string

	log string       // its base name if it is a log or a manifest; else ""
	sum *xxh3.Hasher // of the first end bytes; nil unless log is set
	end int64
}

// do runs an operation unless the disk has failed, and returns the error that pebble is to see. Pebble sees a failure only
// for a table: it would read the table later, and can make it anew, in memory.
func (f *written) do(what string, operation func() error) error {
	if !f.disk.failed() {
		err := operation()
		if err == nil {
			return nil
		}
		f.disk.note(what, f.name, err)
	}

	if isTable(f.name) {
		return f.disk.Err()
	}

	return nil
}

func (f *written) Write(b []byte) (int, error) {
	if f.sum != nil { // hash first, because File.Write may change b
		_, _ = f.sum.Write(b)
		f.end += int64(len(b))
	}

	if err := f.do("write", func() error {
		_, err := f.File.Write(b)
		return err
	}); err != nil {
		return 0, err
	}

	return len(b), nil
}

func (f *written) WriteAt(b []byte, offset int64) (int, error) {
	if err := f.do("write", func() error {
		_, err := f.File.WriteAt(b, offset)
		return err
	}); err != nil {
		return 0, err
	}

	return len(b), nil
}

func (f *written) Sync() error { return f.do("sync", func() error { return f.mark(f.File.Sync()) }) }
func (f *written) SyncData() error {
	return f.do("sync", func() error { return f.mark(f.File.SyncData()) })
}

// mark notes what is durable after a sync.
func (f *written) mark(err error) error {
	if err == nil && f.sum != nil {
		f.disk.synced.Set(f.log, disk.Mark{End: f.end, Sum: f.sum.Sum64()})
	}
	return err
}

func (f *written) SyncTo(n int64) (full bool, err error) {
	err = f.do("sync", func() (err error) {
		full, err = f.File.SyncTo(n)
		if full {
			err = f.mark(err)
		}
		return err
	})

	return full, err
}

// Stat hides a failure for a log too, because pebble asks for the size of one that it reuses.
func (f *written) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil && f.log != "" {
		f.disk.note("stat", f.name, err)
		return f.disk.memory.Stat(f.disk.dir) // The size only goes into pebble's metrics.
	}

	return info, err
}

// Close closes the file whatever has failed.
func (f *written) Close() error {
	err := f.File.Close()
	return f.do("close", func() error { return err })
}

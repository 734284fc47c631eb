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

// FS is the file system of one database. It hides write failures from pebble.
//
// Pebble ends the process when it cannot write its log, sync the directory of a new log, or close the old log (rotateWAL panics
// while its own mutex is unlocked, which no recover can repair). It also retries a failed flush without any delay. So FS records
// the first failure, and from then on discards what pebble writes: new files are created in memory, old files stay as they are, and
// nothing is removed. The code that uses the database acknowledges nothing more, because it checks [FS.Err] after pebble has
// reported success. Nothing reaches the disk after the failure. So when the database is opened again, the disk contains what was
// written up to some moment, which includes everything that was acknowledged.
//
// The last steps of pebble.Open, which rename a file and list the directory, must not fail either. pebble.Open would return
// without stopping its background work, which then panics.
//
// Failures to read, to lock and to create the directory are returned to pebble, which handles them.
type FS struct {
	vfs.FS
	inner      vfs.FS // the file system that was passed to Open
	dir        string
	memory     vfs.FS      // holds the files that are created after the failure
	watermarks *disk.Marks // the synced length and checksum of each log and manifest, which check compares at the next Open
	failure    atomic.Pointer[error]
	onFailure  func(error)
	purges     atomic.Int32 // the running calls of Purge.Run; no log is reused while there are any
}

// Open returns the file system for the database in a directory, which must exist. It fails if a file is damaged or missing, and
// changes nothing. From then on, onFailure is called with the first failure.
func Open(fsys vfs.FS, dir string, onFailure func(error)) (*FS, error) {
	d := &FS{FS: fsys, inner: fsys, dir: dir, memory: vfs.NewMem(), watermarks: disk.OpenMarks(fsys, fsys.PathJoin(dir, SyncedFile)), onFailure: onFailure}
	if err := d.check(); err != nil {
		return nil, err
	}

	d.FS = lister{fsys, d} // Set only now, because the check above must see a failure to list.
	return d, d.memory.MkdirAll(dir, 0o755)
}

// Close must be called after the database has been closed.
func (d *FS) Close() error { return d.watermarks.Close() }

// Fail records an error after which nothing more becomes durable. Only the first error is kept.
func (d *FS) Fail(err error) {
	if d.failure.CompareAndSwap(nil, &err) {
		d.onFailure(err)
	}
}

// Err returns the error after which nothing more becomes durable, or nil.
func (d *FS) Err() error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// isTable reports whether a file is a table or a blob file, which pebble can create again if writing it fails.
func isTable(name string) bool {
	return strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, ".blob")
}

// tableRetryDelay is the delay between two attempts to create a table.
const tableRetryDelay = 100 * time.Millisecond

// wrapForWriting wraps a file that pebble will write from its beginning. For a log or a manifest it starts a checksum for its
// watermarks.
func (d *FS) wrapForWriting(f vfs.File, name string) *writableFile {
	w := &writableFile{File: f, disk: d, name: name}
	if base := d.FS.PathBase(name); hasRecords(base) {
		w.log, w.sum = base, xxh3.New()
	}
	return w
}

// dropWatermark forgets the watermark of a file that pebble rewrites from scratch, as after a crash during the creation of a
// database. Marks.Renew removes the watermark durably.
func (d *FS) dropWatermark(name string) {
	if !d.failed() {
		if err := d.watermarks.Renew(d.FS.PathBase(name)); err != nil {
			d.noteFailure("drop the watermark of", name, err)
		}
	}
}

func (d *FS) failed() bool { return d.Err() != nil }

// noteFailure records the failure of an operation.
func (d *FS) noteFailure(op, name string, err error) {
	d.Fail(fmt.Errorf("%s %s: %w", op, name, err))
}

// Unwrap implements vfs.FS.
func (d *FS) Unwrap() vfs.FS { return d.inner }

// Create implements vfs.FS.
func (d *FS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	d.dropWatermark(name)
	if !d.failed() {
		f, err := d.FS.Create(name, c)
		if err == nil {
			return d.wrapForWriting(f, name), nil
		}

		if isTable(name) && (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)) {
			time.Sleep(tableRetryDelay) // too many files are open, which may be temporary; pebble tries again
			return nil, err
		}

		d.noteFailure("create", name, err)
	}

	return d.memory.Create(name, c)
}

// ReuseForWrite implements vfs.FS.
func (d *FS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if d.purges.Load() > 0 { // the end of a reused log would contain old records
		if err := d.Remove(old); err != nil {
			d.noteFailure("remove", old, err)
		}
		return d.Create(name, c)
	}

	d.dropWatermark(name)
	if !d.failed() {
		d.watermarks.Drop(d.FS.PathBase(old))
		f, err := d.FS.ReuseForWrite(old, name, c)
		if err == nil {
			return d.wrapForWriting(f, name), nil
		}

		d.noteFailure("rename", old, err)
	}

	return d.memory.Create(name, c)
}

// OpenReadWrite implements vfs.FS.
func (d *FS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	if !d.failed() {
		f, err := d.FS.OpenReadWrite(name, c, o...)
		if err == nil {
			return &writableFile{File: f, disk: d, name: name}, nil
		}
		d.noteFailure("open", name, err)
	}

	return d.memory.OpenReadWrite(name, c, o...)
}

// OpenDir implements vfs.FS.
func (d *FS) OpenDir(name string) (vfs.File, error) {
	f, err := d.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return &writableFile{File: f, disk: d, name: name}, nil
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

// Link implements vfs.FS. After a failure it works in memory, and reports success.
func (d *FS) Link(old, name string) error {
	if d.failed() {
		_ = d.memory.Link(old, name)
		return nil
	}
	return d.FS.Link(old, name)
}

// Rename implements vfs.FS. After a failure it works in memory, and reports success.
func (d *FS) Rename(old, name string) error {
	if !d.failed() {
		err := d.FS.Rename(old, name)
		if err == nil {
			return nil
		}
		d.noteFailure("rename", old, err)
	}

	_ = d.memory.Rename(old, name)
	return nil
}

// lister is the file system that an FS embeds. List is defined on it, so that List stays in the method set of an FS value.
type lister struct {
	vfs.FS
	disk *FS
}

// List records a failure to list the database's directory, and in that case lists the files in memory instead.
func (l lister) List(dir string) ([]string, error) {
	names, err := l.FS.List(dir)
	if err != nil && dir == l.disk.dir {
		l.disk.noteFailure("list", dir, err)
		return l.disk.memory.List(dir)
	}

	return names, err
}

// Remove implements vfs.FS. After a failure it works in memory, and reports success.
func (d *FS) Remove(name string) error {
	if d.failed() {
		_ = d.memory.Remove(name)
		return nil
	}

	d.watermarks.Drop(d.FS.PathBase(name))
	return d.FS.Remove(name)
}

// RemoveAll implements vfs.FS. After a failure it works in memory, and reports success.
func (d *FS) RemoveAll(name string) error {
	if d.failed() {
		_ = d.memory.RemoveAll(name)
		return nil
	}
	return d.FS.RemoveAll(name)
}

// writableFile is a file that pebble writes, or a directory that it syncs.
type writableFile struct {
	vfs.File
	disk *FS
	name string

	log string       // its base name if it is a log or a manifest, and otherwise ""
	sum *xxh3.Hasher // the checksum of the first end bytes; nil unless log is set
	end int64
}

// do runs an operation unless the disk has failed, and returns the error that pebble should see. Pebble sees a failure only for a
// table, because it would read the table later, and can create it again in memory.
func (f *writableFile) do(op string, operation func() error) error {
	if !f.disk.failed() {
		err := operation()
		if err == nil {
			return nil
		}
		f.disk.noteFailure(op, f.name, err)
	}

	if isTable(f.name) {
		return f.disk.Err()
	}

	return nil
}

func (f *writableFile) Write(b []byte) (int, error) {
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

func (f *writableFile) WriteAt(b []byte, offset int64) (int, error) {
	if err := f.do("write", func() error {
		_, err := f.File.WriteAt(b, offset)
		return err
	}); err != nil {
		return 0, err
	}

	return len(b), nil
}

func (f *writableFile) Sync() error {
	return f.do("sync", func() error { return f.updateWatermark(f.File.Sync()) })
}
func (f *writableFile) SyncData() error {
	return f.do("sync", func() error { return f.updateWatermark(f.File.SyncData()) })
}

// updateWatermark records how much of the file is durable after a sync. It returns err, the result of that sync.
func (f *writableFile) updateWatermark(err error) error {
	if err == nil && f.sum != nil {
		f.disk.watermarks.Set(f.log, disk.Mark{End: f.end, Sum: f.sum.Sum64()})
	}
	return err
}

func (f *writableFile) SyncTo(n int64) (full bool, err error) {
	err = f.do("sync", func() (err error) {
		full, err = f.File.SyncTo(n)
		if full {
			err = f.updateWatermark(err)
		}
		return err
	})

	return full, err
}

// Stat hides a failure for a log too, because pebble asks for the size of a log that it reuses.
func (f *writableFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil && f.log != "" {
		f.disk.noteFailure("stat", f.name, err)
		return f.disk.memory.Stat(f.disk.dir) // The size only goes into pebble's metrics.
	}

	return info, err
}

// Close closes the file even after a failure.
func (f *writableFile) Close() error {
	err := f.File.Close()
	return f.do("close", func() error { return err })
}

package consensus

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// This file is the layer between raft-wal and the disk. logFiles gives raft-wal the silo's file system, and notes after each
// sync how much of a file is durable (disk.Marks). segments opens the log's files: it tells damage before that mark from an
// append that a crash tore after it. Damage is an error, and a torn append is erased. writer.go has the file that is
// appended to.

// The log's files are raft-wal's. It writes a checksum after each append and looks at it for the last append only,
// when it opens a file. Here all are compared when a file is opened, and each entry again whenever it is read, with
// a checksum that is kept in memory. So nothing is added to what is on the disk, and what the first release wrote
// is checked too.
//
// A file consists of a header of 32 bytes and frames: one for each entry, and one with a checksum of all since the
// one before after each append. A frame has a header of 8 bytes, its kind in the first and its length, or the
// checksum, in the last four, and fills up to a multiple of 8.
const (
	segmentSuffix  = ".wal"
	segmentHeader  = 32
	frameHeader    = 8
	frameEntry     = 1
	frameIndex     = 2
	frameSum       = 3
	segmentOnOS    = 8 << 20 // each entry of a file takes memory until the whole file is deleted
	segmentOnOther = 1 << 20 // memory is copied when it is synced
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segments opens the files of a log. It implements types.SegmentFiler.
type segments struct {
	*segment.Filer
	files *logFiles
}

func newSegments(on disk.FS, dir string) *segments {
	files := &logFiles{on: on, dir: dir, synced: disk.OpenMarks(on, on.PathJoin(dir, syncedFile))}
	return &segments{segment.NewFiler(dir, files), files}
}

// Create implements types.SegmentFiler.
func (s *segments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := s.Filer.Create(info)
	if err != nil {
		return nil, err
	}
	return s.checking(w, info, nil), nil
}

// RecoverTail implements types.SegmentFiler. It opens the log's last file, which a crash may have torn. It checks the file
// against its mark, lets raft-wal recover it, and erases all after the last whole append. If that erased anything, raft-wal
// recovers the file again.
func (s *segments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	held, err := s.files.check(info)
	if err != nil {
		return nil, err
	}

	sums := held.sums
	w, err := s.Filer.RecoverTail(info)
	if err != nil {
		return nil, err
	}

	// Raft-wal takes an append for whole when another one follows. So compare its last index with the checked one.
	last := uint64(0)
	if len(sums) > 0 {
		last = info.BaseIndex + uint64(len(sums)) - 1
	}

	if found := w.LastIndex(); found != last {
		return nil, errors.Join(fmt.Errorf("%w: log entry %d of %s, the last is %d",
			types.ErrCorrupt, max(last+1, info.BaseIndex), segment.FileName(info), found), w.Close())
	}

	// Raft-wal takes the file for full if it meets an index frame, even that of a torn append. And the rest of a torn append
	// could be read as frames behind a shorter one.
	torn, err := s.files.settle(segment.FileName(info), held.end)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("recovering %s: %w", segment.FileName(info), err), w.Close())
	}

	if torn {
		if err := w.Close(); err != nil {
			return nil, err
		}

		w, err = s.Filer.RecoverTail(info)
		if err != nil {
			return nil, err
		}
	}

	return s.checking(w, info, sums), nil
}

// Open implements types.SegmentFiler.
func (s *segments) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	held, err := s.files.check(info)
	if err != nil {
		return nil, err
	}
	if next := held.next(info); next <= info.MaxIndex {
		return nil, fmt.Errorf("%w: log entry %d of %s", types.ErrCorrupt, next, segment.FileName(info))
	}

	r, err := s.Filer.Open(info)
	if err != nil {
		return nil, err
	}

	return &checkedReader{file: r, checked: checked{base: info.BaseIndex, sums: held.sums}}, nil
}

// checked holds the checksums of a file's entries.
type checked struct {
	base uint64 // the index of the first
	mu   sync.RWMutex
	sums []uint32
}

func (c *checked) read(from types.SegmentReader, index uint64) (*types.PooledBuffer, error) {
	raw, err := from.GetLog(index)
	if err != nil {
		return nil, err
	}

	c.mu.RLock()
	whole := index >= c.base && index-c.base < uint64(len(c.sums)) && c.sums[index-c.base] == crc32.Checksum(raw.Bs, castagnoli)
	c.mu.RUnlock()

	if !whole {
		return nil, errors.Join(fmt.Errorf("%w: log entry %d is not what was written", types.ErrCorrupt, index), raw.Close())
	}

	return raw, nil
}

type checkedReader struct {
	file    types.SegmentReader
	checked checked
	reads   openReads
}

// GetLog implements types.SegmentReader.
func (r *checkedReader) GetLog(index uint64) (*types.PooledBuffer, error) {
	if !r.reads.begin() {
		return nil, fs.ErrClosed
	}
	defer r.reads.end()
	return r.checked.read(r.file, index)
}

// Close implements types.SegmentReader.
func (r *checkedReader) Close() error { return r.reads.close(r.file.Close) }

// logFiles gives raft-wal the file system of the silo. It implements types.VFS.
type logFiles struct {
	on     disk.FS
	dir    string
	failed func(error) // is told when a file could not be made or written; nil: only the caller gets the error
	synced *disk.Marks

	sealing sealing // a purge's request to end the last file early (purge.go)
}

// syncedFile holds the marks of the log's files. Wrong bytes before a mark are damage. After the mark they may be an append
// that a crash cut short. The first release ignores this file, and its writes leave the marks true.
const syncedFile = "synced"

func (l *logFiles) path(name string) string { return l.on.PathJoin(l.dir, name) }

// content is what a file holds, up to the first append that is not whole.
type content struct {
	sums  []uint32 // of its entries
	end   int64    // where that append would begin
	index int64    // offset of the index frame's data, which only a full file has; 0: the file is not full
}

// next is the index of the first entry that is not there.
func (c content) next(info types.SegmentInfo) uint64 { return info.BaseIndex + uint64(len(c.sums)) }

// check reads a file. An append that is known to be durable and is not whole is an error.
func (l *logFiles) check(info types.SegmentInfo) (held content, err error) {
	name := segment.FileName(info)
	marked := l.synced.Of(name).End
	f, err := l.on.Open(l.path(name))
	if err != nil {
		if marked > 0 && errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %s is missing", types.ErrCorrupt, name)
		}
		return held, err
	}
	defer func() { _ = f.Close() }()

	held, err = readSegment(bufio.NewReaderSize(f, 1<<18))
	if err != nil {
		return held, fmt.Errorf("reading %s: %w", name, err)
	}
	if held.end < marked {
		return held, fmt.Errorf("%w: log entry %d of %s", types.ErrCorrupt, held.next(info), name)
	}

	return held, nil
}

// zeros is what settle compares and writes at a time.
var zeros [256 << 10]byte

// settle makes a file read as zeros from an offset on, and says whether anything else was there. It syncs the whole file: a
// process that was killed may have left entries unsynced, and the replica is about to say that it has them. No mark moves.
func (l *logFiles) settle(name string, at int64) (erased bool, err error) {
	f, err := l.on.OpenReadWrite(l.path(name), disk.Category)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	info, err := f.Stat()
	if err != nil {
		return false, err
	}

	size := info.Size()
	for b := make([]byte, min(int64(len(zeros)), size)); at < size; at += int64(len(b)) {
		b = b[:min(int64(len(b)), size-at)]
		if n, err := f.ReadAt(b, at); n < len(b) {
			return false, err
		}
		if bytes.Equal(b, zeros[:len(b)]) {
			continue
		}
		if _, err := f.WriteAt(zeros[:len(b)], at); err != nil {
			return false, err
		}

		erased = true
	}

	if err := f.SyncData(); err != nil {
		return false, err
	}

	return erased, disk.SyncDir(l.on, l.dir)
}

// readSegment parses a file's frames, and returns its content up to the last append whose checksum is right.
func readSegment(r io.Reader) (held content, err error) {
	var (
		of   = crc32.New(castagnoli) // the append
		in   = io.TeeReader(r, of)
		at   = int64(segmentHeader)
		sums []uint32 // those of the append included
		full int64
		head [frameHeader]byte
	)

	_, err = io.CopyN(io.Discard, in, segmentHeader)
	if err != nil {
		return held, ended(err)
	}

	for {
		sum := of.Sum32() // before the header is read: a checksum does not cover its own frame
		_, err = io.ReadFull(in, head[:])
		if err != nil {
			return held, ended(err)
		}

		at += frameHeader
		value := order.Uint32(head[4:])
		switch head[0] {
		case frameSum:
			if value != sum {
				return held, nil
			}
			of.Reset()
			held = content{sums: sums, end: at, index: full}
		case frameEntry, frameIndex:
			if value > segment.MaxEntrySize {
				return held, nil
			}

			frame := crc32.New(castagnoli)
			_, err = io.CopyN(frame, in, int64(value))
			if err == nil {
				_, err = io.CopyN(io.Discard, in, int64(-value%frameHeader)) // the padding up to a multiple of 8
			}

			if err != nil {
				return held, ended(err)
			}

			if head[0] == frameEntry {
				sums = append(sums, frame.Sum32())
			} else {
				full = at
			}

			at += int64(value + -value%frameHeader)
		default: // unwritten room, which is zeros, or the rest of a torn append
			return held, nil
		}
	}
}

// ended drops the error that says that a file has ended.
func ended(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// ListDir implements types.VFS.
func (l *logFiles) ListDir(dir string) ([]string, error) {
	names, err := l.on.List(dir)
	slices.Sort(names)
	return names, err
}

// Create implements types.VFS.
func (l *logFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := l.create(dir, name, size)
	if err != nil {
		return nil, l.note(err)
	}
	return f, nil
}

func (l *logFiles) note(err error) error {
	if err != nil && l.failed != nil {
		l.failed(err)
	}
	return err
}

func (l *logFiles) create(dir, name string, size uint64) (*logFile, error) {
	path := l.on.PathJoin(dir, name)
	if _, err := l.on.Stat(path); err == nil {
		return nil, fmt.Errorf("%s: %w", path, fs.ErrExist)
	}

	f, err := l.on.OpenReadWrite(path, disk.Category)
	if err != nil {
		return nil, err
	}

	if size > 0 && disk.OnOS(f) {
		if err := reserve(f, int64(size)); err != nil {
			return nil, errors.Join(fmt.Errorf("reserving %d bytes for the log: %w", size, err), f.Close(), l.on.Remove(path))
		}
	}

	return &logFile{File: f, of: l, name: name}, nil
}

// reserve takes the room for a file before it is written, so that an append changes no more than its bytes, and a
// full disk is met here.
func reserve(f disk.File, size int64) error {
	if err := f.Preallocate(0, size); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return err
	}
	_, err := f.WriteAt([]byte{0}, size-1)
	return err
}

// Delete implements types.VFS.
func (l *logFiles) Delete(dir, name string) error {
	l.synced.Drop(name)
	if err := l.on.Remove(l.on.PathJoin(dir, name)); err != nil {
		return err
	}
	return disk.SyncDir(l.on, dir)
}

// OpenReader implements types.VFS.
func (l *logFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	return l.on.Open(l.on.PathJoin(dir, name))
}

// OpenWriter implements types.VFS.
func (l *logFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	path := l.on.PathJoin(dir, name)
	if _, err := l.on.Stat(path); err != nil {
		return nil, err
	}

	f, err := l.on.OpenReadWrite(path, disk.Category)
	if err != nil {
		return nil, err
	}

	return &logFile{File: f, of: l, name: name}, nil
}

// logFile is a file of the log that is written. One goroutine writes and syncs it.
type logFile struct {
	disk.File
	of    *logFiles
	name  string
	end   int64 // of what was written
	named bool  // the file's name is durable, too
}

// WriteAt implements io.WriterAt.
func (f *logFile) WriteAt(b []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(b, offset)
	f.end = offset + int64(n)
	return n, f.of.note(err)
}

// Sync implements types.WritableFile.
func (f *logFile) Sync() error {
	if err := f.SyncData(); err != nil {
		return f.of.note(err)
	}

	if !f.named {
		if err := disk.SyncDir(f.of.on, f.of.dir); err != nil {
			return f.of.note(err)
		}
		f.named = true
	}

	f.of.synced.Set(f.name, disk.Mark{End: f.end})
	return nil
}

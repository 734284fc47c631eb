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

// This file is the layer between raft-wal and the disk. logFiles gives raft-wal the silo's file system, and after each sync
// records a watermark of how much of a file is durable (disk.Marks). segments opens the log's files, and distinguishes corruption
// before that watermark from a torn append (one that a crash left incomplete) after it. Corruption is an error, and a torn append is
// erased. log_segment_writer.go implements the file that is appended to.

// The log's files have raft-wal's format. Raft-wal writes a checksum after each append, but when it opens a file it verifies only
// the last one. Here all checksums are verified when a file is opened, and each entry is verified again whenever it is read,
// against a checksum that is kept in memory. So the format on disk is unchanged, and files that release 0.1 wrote are verified
// too.
//
// A file consists of a 32-byte header followed by frames. There is one frame for each entry and, after each append, one with a
// checksum of everything since the previous checksum frame. A frame has an 8-byte header, with its kind in the first byte and its
// length, or the checksum, in the last four. It is padded to a multiple of 8 bytes.
const (
	segmentSuffix     = ".wal"
	segmentHeaderSize = 32
	frameHeaderSize   = 8
	frameEntry        = 1
	frameIndex        = 2
	frameSum          = 3
	osSegmentSize     = 8 << 20 // each entry of a file takes memory until the whole file is deleted
	memorySegmentSize = 1 << 20 // an in-memory file is copied whenever it is synced
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// segments opens the files of a log. It implements types.SegmentFiler.
type segments struct {
	*segment.Filer
	files *logFiles
}

func newSegments(fsys disk.FS, dir string) *segments {
	files := &logFiles{fsys: fsys, dir: dir, synced: disk.OpenMarks(fsys, fsys.PathJoin(dir, syncedFile))}
	return &segments{segment.NewFiler(dir, files), files}
}

// Create implements types.SegmentFiler.
func (s *segments) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := s.Filer.Create(info)
	if err != nil {
		return nil, err
	}
	return s.newCheckedWriter(w, info, nil), nil
}

// RecoverTail implements types.SegmentFiler. It opens the log's last file, which a crash may have torn. It checks the file
// against its sync watermark (see syncedFile), lets raft-wal recover it, and erases everything after the last complete append. If
// that erased anything, raft-wal recovers the file again.
func (s *segments) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	content, err := s.files.check(info)
	if err != nil {
		return nil, err
	}

	sums := content.sums
	w, err := s.Filer.RecoverTail(info)
	if err != nil {
		return nil, err
	}

	// Raft-wal assumes that an append is intact if another one follows it. So compare its last index with the verified one.
	last := uint64(0)
	if len(sums) > 0 {
		last = info.BaseIndex + uint64(len(sums)) - 1
	}

	if found := w.LastIndex(); found != last {
		return nil, errors.Join(fmt.Errorf("%w: log entry %d of %s, the last is %d",
			types.ErrCorrupt, max(last+1, info.BaseIndex), segment.FileName(info), found), w.Close())
	}

	// Raft-wal considers the file full if it finds an index frame, even that of a torn append. Also, the remains of a torn append
	// could be read as frames after a later, shorter append.
	torn, err := s.files.zeroTail(segment.FileName(info), content.end)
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

	return s.newCheckedWriter(w, info, sums), nil
}

// Open implements types.SegmentFiler.
func (s *segments) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	content, err := s.files.check(info)
	if err != nil {
		return nil, err
	}
	if next := content.next(info); next <= info.MaxIndex {
		return nil, fmt.Errorf("%w: log entry %d of %s", types.ErrCorrupt, next, segment.FileName(info))
	}

	r, err := s.Filer.Open(info)
	if err != nil {
		return nil, err
	}

	return &checkedReader{file: r, checksums: entryChecksums{base: info.BaseIndex, sums: content.sums}}, nil
}

// entryChecksums holds the checksums of a file's entries.
type entryChecksums struct {
	base uint64 // the index of the file's first entry
	mu   sync.RWMutex
	sums []uint32
}

func (c *entryChecksums) read(reader types.SegmentReader, index uint64) (*types.PooledBuffer, error) {
	raw, err := reader.GetLog(index)
	if err != nil {
		return nil, err
	}

	c.mu.RLock()
	intact := index >= c.base && index-c.base < uint64(len(c.sums)) && c.sums[index-c.base] == crc32.Checksum(raw.Bs, castagnoli)
	c.mu.RUnlock()

	if !intact {
		return nil, errors.Join(fmt.Errorf("%w: log entry %d is not what was written", types.ErrCorrupt, index), raw.Close())
	}

	return raw, nil
}

type checkedReader struct {
	file      types.SegmentReader
	checksums entryChecksums
	reads     openReads
}

// GetLog implements types.SegmentReader.
func (r *checkedReader) GetLog(index uint64) (*types.PooledBuffer, error) {
	if !r.reads.begin() {
		return nil, fs.ErrClosed
	}
	defer r.reads.end()
	return r.checksums.read(r.file, index)
}

// Close implements types.SegmentReader.
func (r *checkedReader) Close() error { return r.reads.close(r.file.Close) }

// logFiles gives raft-wal the file system of the silo. It implements types.VFS.
type logFiles struct {
	fsys      disk.FS
	dir       string
	onFailure func(error) // called when a file could not be created or written; nil: only the caller gets the error
	synced    *disk.Marks

	sealRequest sealRequest // a purge's request to seal the last file early (purge.go)
}

// syncedFile holds the watermarks of the log's files. A watermark is the offset up to which a file was synced. Invalid bytes
// before the watermark are corruption, and after it they may be a torn append. Release 0.1 ignores this file, and its writes
// leave the watermarks valid.
const syncedFile = "synced"

func (l *logFiles) path(name string) string { return l.fsys.PathJoin(l.dir, name) }

// segmentContent describes a file's contents, up to the first append that is not intact.
type segmentContent struct {
	sums        []uint32 // the checksums of its entries
	end         int64    // the offset at which that append begins
	indexOffset int64    // offset of the index frame's data, which only a full file has; 0: the file is not full
}

// next returns the index of the first entry that is not in the file.
func (c segmentContent) next(info types.SegmentInfo) uint64 {
	return info.BaseIndex + uint64(len(c.sums))
}

// check reads and verifies a file. It fails if an append that is known to be durable is not intact.
func (l *logFiles) check(info types.SegmentInfo) (content segmentContent, err error) {
	name := segment.FileName(info)
	syncedEnd := l.synced.Of(name).End
	f, err := l.fsys.Open(l.path(name))
	if err != nil {
		if syncedEnd > 0 && errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: %s is missing", types.ErrCorrupt, name)
		}
		return content, err
	}
	defer func() { _ = f.Close() }()

	content, err = readSegment(bufio.NewReaderSize(f, 1<<18))
	if err != nil {
		return content, fmt.Errorf("reading %s: %w", name, err)
	}
	if content.end < syncedEnd {
		return content, fmt.Errorf("%w: log entry %d of %s", types.ErrCorrupt, content.next(info), name)
	}

	return content, nil
}

// zeros is the chunk that zeroTail compares with and writes.
var zeros [256 << 10]byte

// zeroTail overwrites a file with zeros from offset on, and reports whether anything else was there. It syncs the whole file,
// because a process that was killed may have left entries unsynced, and the replica is about to report that it has them. It does
// not move the file's watermark.
func (l *logFiles) zeroTail(name string, offset int64) (erased bool, err error) {
	f, err := l.fsys.OpenReadWrite(l.path(name), disk.Category)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	info, err := f.Stat()
	if err != nil {
		return false, err
	}

	size := info.Size()
	for b := make([]byte, min(int64(len(zeros)), size)); offset < size; offset += int64(len(b)) {
		b = b[:min(int64(len(b)), size-offset)]
		if n, err := f.ReadAt(b, offset); n < len(b) {
			return false, err
		}
		if bytes.Equal(b, zeros[:len(b)]) {
			continue
		}
		if _, err := f.WriteAt(zeros[:len(b)], offset); err != nil {
			return false, err
		}

		erased = true
	}

	if err := f.SyncData(); err != nil {
		return false, err
	}

	return erased, disk.SyncDir(l.fsys, l.dir)
}

// readSegment parses a file's frames, and returns its content up to the last append whose checksum is right.
func readSegment(r io.Reader) (content segmentContent, err error) {
	var (
		appendSum   = crc32.New(castagnoli) // the checksum of the current append
		in          = io.TeeReader(r, appendSum)
		offset      = int64(segmentHeaderSize)
		sums        []uint32 // includes the entries of the current append
		indexOffset int64
		header      [frameHeaderSize]byte
	)

	_, err = io.CopyN(io.Discard, in, segmentHeaderSize)
	if err != nil {
		return content, ignoreEOF(err)
	}

	for {
		sum := appendSum.Sum32() // before the header is read: a checksum does not cover its own frame
		_, err = io.ReadFull(in, header[:])
		if err != nil {
			return content, ignoreEOF(err)
		}

		offset += frameHeaderSize
		value := byteOrder.Uint32(header[4:])
		switch header[0] {
		case frameSum:
			if value != sum {
				return content, nil
			}
			appendSum.Reset()
			content = segmentContent{sums: sums, end: offset, indexOffset: indexOffset}
		case frameEntry, frameIndex:
			if value > segment.MaxEntrySize {
				return content, nil
			}

			frame := crc32.New(castagnoli)
			_, err = io.CopyN(frame, in, int64(value))
			if err == nil {
				_, err = io.CopyN(io.Discard, in, int64(-value%frameHeaderSize)) // the padding up to a multiple of 8
			}

			if err != nil {
				return content, ignoreEOF(err)
			}

			if header[0] == frameEntry {
				sums = append(sums, frame.Sum32())
			} else {
				indexOffset = offset
			}

			offset += int64(value + -value%frameHeaderSize)
		default: // unwritten space, which is zeros, or the remains of a torn append
			return content, nil
		}
	}
}

// ignoreEOF returns nil if err is an end-of-file error, and err otherwise.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// ListDir implements types.VFS.
func (l *logFiles) ListDir(dir string) ([]string, error) {
	names, err := l.fsys.List(dir)
	slices.Sort(names)
	return names, err
}

// Create implements types.VFS.
func (l *logFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := l.create(dir, name, size)
	if err != nil {
		return nil, l.reportFailure(err)
	}
	return f, nil
}

func (l *logFiles) reportFailure(err error) error {
	if err != nil && l.onFailure != nil {
		l.onFailure(err)
	}
	return err
}

func (l *logFiles) create(dir, name string, size uint64) (*logFile, error) {
	path := l.fsys.PathJoin(dir, name)
	if _, err := l.fsys.Stat(path); err == nil {
		return nil, fmt.Errorf("%s: %w", path, fs.ErrExist)
	}

	f, err := l.fsys.OpenReadWrite(path, disk.Category)
	if err != nil {
		return nil, err
	}

	if size > 0 && disk.OnOS(f) {
		if err := reserve(f, int64(size)); err != nil {
			return nil, errors.Join(fmt.Errorf("reserving %d bytes for the log: %w", size, err), f.Close(), l.fsys.Remove(path))
		}
	}

	return &logFile{File: f, files: l, name: name}, nil
}

// reserve preallocates a file before it is written, so that an append changes only its own bytes, and a full disk is detected
// here.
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
	if err := l.fsys.Remove(l.fsys.PathJoin(dir, name)); err != nil {
		return err
	}
	return disk.SyncDir(l.fsys, dir)
}

// OpenReader implements types.VFS.
func (l *logFiles) OpenReader(dir, name string) (types.ReadableFile, error) {
	return l.fsys.Open(l.fsys.PathJoin(dir, name))
}

// OpenWriter implements types.VFS.
func (l *logFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	path := l.fsys.PathJoin(dir, name)
	if _, err := l.fsys.Stat(path); err != nil {
		return nil, err
	}

	f, err := l.fsys.OpenReadWrite(path, disk.Category)
	if err != nil {
		return nil, err
	}

	return &logFile{File: f, files: l, name: name}, nil
}

// logFile is a file of the log that is written. One goroutine writes and syncs it.
type logFile struct {
	disk.File
	files     *logFiles
	name      string
	end       int64 // the offset after the last write
	dirSynced bool  // the file's directory entry is durable too
}

// WriteAt implements io.WriterAt.
func (f *logFile) WriteAt(b []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(b, offset)
	f.end = offset + int64(n)
	return n, f.files.reportFailure(err)
}

// Sync implements types.WritableFile.
func (f *logFile) Sync() error {
	if err := f.SyncData(); err != nil {
		return f.files.reportFailure(err)
	}

	if !f.dirSynced {
		if err := disk.SyncDir(f.files.fsys, f.files.dir); err != nil {
			return f.files.reportFailure(err)
		}
		f.dirSynced = true
	}

	f.files.synced.Set(f.name, disk.Mark{End: f.end})
	return nil
}

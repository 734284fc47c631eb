package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// raftLog is raft's log and stable store on disk. It wraps raft-wal, and gives it checksummed files (log_segments.go) and a
// checksummed metadata store (log_metastore.go). openLog repairs what a crash may have left behind. This file also classifies errors
// as *DiskFailed or *Damaged.

// DiskFailed reports that the disk of a data directory has failed, is full, or has stalled (*disk.Stalled). Acknowledged data is
// still on the disk.
type DiskFailed struct {
	Dir   string
	Cause error
}

func (e *DiskFailed) Error() string {
	if errors.As(e.Cause, new(*disk.Stalled)) {
		return fmt.Sprintf("the disk of %s failed: %v; fix it, and start this silo again with the same directory", e.Dir, e.Cause)
	}
	return fmt.Sprintf("the disk of data directory %s failed: %v; fix it, or make room on it, and start this silo again", e.Dir, e.Cause)
}

func (e *DiskFailed) Unwrap() error { return e.Cause }

// DiskError wraps err in a *DiskFailed if it indicates that the disk of a data directory failed an operation. Otherwise it
// returns err unchanged.
func DiskError(dir string, err error) error {
	if isDiskFailure(err) && !errors.Is(err, fs.ErrPermission) && !errors.As(err, new(*DiskFailed)) {
		return &DiskFailed{Dir: dir, Cause: err}
	}
	return err
}

// classifyDiskError classifies any error of the log or the snapshots: as *DiskFailed if the disk failed an operation, and
// otherwise as *Damaged. Unlike DiskError, it always returns one of these two.
func classifyDiskError(dir string, err error) error {
	if errors.As(err, new(*Damaged)) || errors.As(err, new(*DiskFailed)) {
		return err
	}
	if isDiskFailure(err) && !errors.Is(err, types.ErrCorrupt) {
		return &DiskFailed{Dir: dir, Cause: err}
	}

	return &Damaged{Dir: dir, Cause: err}
}

// isDiskFailure reports whether err indicates that the disk failed an operation.
func isDiskFailure(err error) bool {
	return errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist) || errors.Is(err, disk.ErrNoPower)
}

// raftLog is the log on disk, with the term and the vote. It stops at the first failure: it reports the failure once, and writes
// nothing more, whereas raft would continue after a failed append. Raft would panic if it could not read a committed entry or
// save its term, so such a call never returns to raft: see failAndBlock.
type raftLog struct {
	*wal.WAL
	dir   string
	files *logFiles

	entryFormat func(entry []byte) int // Config.Form: returns the format version of an entry
	identity    *Store                 // the store in which the newest format is recorded; nil if it is not recorded

	// recent caches the last entries, by their index modulo its size. Raft reads each entry again to send it, to send the next
	// entry, and to apply it. raft.LogCache is not used, because it hides the types of errors.
	recent [4]atomic.Pointer[raft.Log]

	inUse sync.RWMutex // see whileOpen

	mu          sync.Mutex
	failErr     error
	onFailure   func(error)   // nil until raft runs; until then, callers get the error
	groupClosed chan struct{} // closed when the group closes
}

// openLog opens the log in dir. New files have segmentSize bytes.
func openLog(fsys disk.FS, dir string, segmentSize int, logger hclog.Logger) (*raftLog, error) {
	if err := disk.MakeDir(fsys, dir); err != nil {
		return nil, err
	}

	if !disk.IsOS(fsys) {
		segmentSize = min(segmentSize, memorySegmentSize)
	}

	meta := &metaStore{fsys: fsys}
	files := newSegments(fsys, dir)
	if err := sealFullSegment(meta, files.files, dir, segmentSize); err != nil {
		return nil, err
	}

	log, err := wal.Open(dir, wal.WithLogger(logger.Named("wal")), wal.WithMetaStore(meta), wal.WithSegmentFiler(files), wal.WithSegmentSize(segmentSize))
	if err != nil {
		return nil, err
	}

	l := &raftLog{WAL: log, dir: dir, files: files.files, groupClosed: make(chan struct{})}

	// Raft-wal creates each new file in the background, and only logs a failure to do so.
	files.files.onFailure = func(err error) { _ = l.fail(err) }
	meta.onFailure = files.files.onFailure
	return l, nil
}

// sealFullSegment repairs a crash between filling the log's last file and recording that in the metadata: it seals the file and
// lists the next. Otherwise raft-wal would refuse every append.
func sealFullSegment(meta *metaStore, files *logFiles, dir string, segmentSize int) error {
	state, err := meta.Load(dir)
	if err != nil || len(state.Segments) == 0 {
		return err
	}

	last := &state.Segments[len(state.Segments)-1]
	if !last.SealTime.IsZero() {
		return nil
	}

	// content describes the file up to its last complete append. content.indexOffset is 0 unless the file ends with an index,
	// which means that it is full.
	content, err := files.check(*last)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the file had not been created yet
	}
	if err != nil || content.indexOffset == 0 {
		return err
	}

	// Erase whatever follows that append, and sync the file.
	if _, err := files.zeroTail(segment.FileName(*last), content.end); err != nil {
		return err
	}

	last.MaxIndex = content.next(*last) - 1
	last.IndexStart = uint64(content.indexOffset)
	last.SealTime = time.Now()
	next := last.MaxIndex + 1
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: next, MinIndex: next, Codec: last.Codec, CreateTime: time.Now(), SizeLimit: uint32(segmentSize),
	})
	state.NextSegmentID++

	return meta.CommitState(state)
}

// dropIfBehind drops the whole log if it ends before the newest snapshot. That happens after a crash just after another replica
// has sent the snapshot. The entries after the snapshot could not be appended to such a log.
func (l *raftLog) dropIfBehind(snapshots *diskSnapshots) error {
	all, err := snapshots.List()
	if err != nil || len(all) == 0 {
		return err
	}

	first, err := l.FirstIndex()
	if err != nil {
		return err
	}

	last, err := l.LastIndex()
	if err != nil || last == 0 || last >= all[0].Index {
		return err
	}

	return l.DeleteRange(first, last)
}

// fail records err if it is the first failure, and returns the first failure.
func (l *raftLog) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.failErr == nil {
		l.failErr = classifyDiskError(l.dir, err)
		if l.onFailure != nil {
			go l.onFailure(l.failErr)
		}
	}

	return l.failErr
}

func (l *raftLog) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failErr
}

// failAndBlock handles a failure on which raft would panic. While raft runs, it blocks raft's calling goroutine until the group
// closes, and then ends that goroutine. Before raft runs, it returns the failure.
func (l *raftLog) failAndBlock(err error) error {
	err = l.fail(err)
	l.mu.Lock()
	running := l.onFailure != nil
	l.mu.Unlock()

	if running {
		<-l.groupClosed
		runtime.Goexit()
	}

	return err
}

// setFailureHandler records that raft is running, and sets the function that is called on a failure. It is also called if the log
// has already failed.
func (l *raftLog) setFailureHandler(handler func(error)) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.onFailure = handler
	if l.failErr != nil {
		go handler(l.failErr)
	}
}

// FirstIndex implements raft.LogStore.
func (l *raftLog) FirstIndex() (uint64, error) { return l.readIndex(l.WAL.FirstIndex) }

// LastIndex implements raft.LogStore.
func (l *raftLog) LastIndex() (uint64, error) { return l.readIndex(l.WAL.LastIndex) }

func (l *raftLog) readIndex(read func() (uint64, error)) (index uint64, err error) {
	err = l.whileOpen(func() error {
		index, err = read()
		return err
	})

	return index, err
}

// GetLog implements raft.LogStore.
func (l *raftLog) GetLog(index uint64, entry *raft.Log) error {
	if first, err := l.FirstIndex(); err == nil && index < first {
		return raft.ErrLogNotFound // raft-wal still returns entries that were deleted from its last file
	}

	if cached := l.cacheSlot(index).Load(); cached != nil && cached.Index == index {
		*entry = *cached
		return nil
	}

	read := func() error { return l.WAL.GetLog(index, entry) }
	err := l.whileOpen(read)
	if errors.Is(err, fs.ErrClosed) { // raft-wal has dropped the file meanwhile
		err = l.whileOpen(read)
	}

	if err == nil || errors.Is(err, wal.ErrNotFound) || errors.Is(err, wal.ErrClosed) {
		return err
	}

	return l.failAndBlock(err)
}

func (l *raftLog) cacheSlot(index uint64) *atomic.Pointer[raft.Log] {
	return &l.recent[index%uint64(len(l.recent))]
}

// StoreLog implements raft.LogStore.
func (l *raftLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *raftLog) StoreLogs(entries []*raft.Log) error {
	return l.write(func() error {
		if err := l.recordFormat(entries); err != nil {
			return err
		}
		if err := l.WAL.StoreLogs(entries); err != nil {
			return err
		}

		for _, entry := range entries {
			l.cacheSlot(entry.Index).Store(entry)
		}

		return nil
	})
}

// DeleteRange implements raft.LogStore.
func (l *raftLog) DeleteRange(first, last uint64) error {
	for i := range l.recent {
		l.recent[i].Store(nil)
	}
	return l.write(func() error { return l.WAL.DeleteRange(first, last) })
}

func (l *raftLog) write(write func() error) error {
	if err := l.failure(); err != nil {
		return err
	}

	err := l.whileOpen(write)
	if err == nil || errors.Is(err, wal.ErrClosed) {
		return err
	}

	return l.fail(err)
}

// Set implements raft.StableStore.
func (l *raftLog) Set(key, value []byte) error {
	err := l.write(func() error { return l.WAL.Set(key, value) })
	if err != nil {
		return l.failAndBlock(err)
	}
	return nil
}

// SetUint64 implements raft.StableStore.
func (l *raftLog) SetUint64(key []byte, value uint64) error {
	return l.Set(key, byteOrder.AppendUint64(nil, value))
}

// whileOpen runs a call of raft-wal, and makes Close wait for it. Once Close has been called, it returns wal.ErrClosed instead.
// Raft-wal panics if it is closed during a call, and not all callers have ended by then: an erasure may still purge the log.
func (l *raftLog) whileOpen(call func() error) error {
	if !l.inUse.TryRLock() {
		return wal.ErrClosed
	}
	defer l.inUse.RUnlock()

	return call()
}

// Close implements io.Closer.
func (l *raftLog) Close() error {
	l.inUse.Lock()
	defer l.inUse.Unlock()

	return errors.Join(l.WAL.Close(), l.files.synced.Close())
}

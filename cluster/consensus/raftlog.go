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

// raftLog is raft's log and stable store on a disk. It wraps raft-wal, which it gives checked files (segments.go) and a
// checked store of metadata (metastore.go). openLog repairs what a crash may have left. This file also sorts errors into
// *DiskFailed and *Damaged.

// DiskFailed says that the disk under a data directory failed, is full, or has stalled (*disk.Stalled). What was acknowledged is there.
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

// DiskError returns err as a *DiskFailed where it says that the disk under a data directory does not do what it is
// asked for, and as it is otherwise.
func DiskError(dir string, err error) error {
	if refused(err) && !errors.Is(err, fs.ErrPermission) && !errors.As(err, new(*DiskFailed)) {
		return &DiskFailed{Dir: dir, Cause: err}
	}
	return err
}

// diskError sorts any error of the log or the snapshots: *DiskFailed if the disk does not do what it is asked for, and
// otherwise *Damaged. Unlike DiskError, it leaves no error as it is.
func diskError(dir string, err error) error {
	if errors.As(err, new(*Damaged)) || errors.As(err, new(*DiskFailed)) {
		return err
	}
	if refused(err) && !errors.Is(err, types.ErrCorrupt) {
		return &DiskFailed{Dir: dir, Cause: err}
	}

	return &Damaged{Dir: dir, Cause: err}
}

// refused says that the disk did not do what it was asked for.
func refused(err error) bool {
	return errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist) || errors.Is(err, disk.ErrNoPower)
}

// raftLog is the log on a disk, with the term and the vote. It stops at the first failure: it reports the failure once, and
// writes nothing more. Raft would go on after a failed append. It would also panic if it could not read a committed entry or
// save its term, so such a call never returns to raft: see stop.
type raftLog struct {
	*wal.WAL
	dir   string
	files *logFiles

	form     func(entry []byte) int // Config.Form
	identity *Store                 // nil: nobody notes forms

	// recent has the last entries, by their index modulo its size. Raft reads each entry again to send it, to send the next,
	// and to apply it. raft.LogCache is not used, because it hides the types of errors.
	recent [4]atomic.Pointer[raft.Log]

	mu     sync.Mutex
	failed error
	tell   func(error)   // is told of the failure; nil until raft runs, and until then callers get the error
	over   chan struct{} // closed when the group closes
}

// openLog opens the log in a directory. New files have the size.
func openLog(on disk.FS, dir string, size int, logger hclog.Logger) (*raftLog, error) {
	if err := disk.MakeDir(on, dir); err != nil {
		return nil, err
	}

	if !disk.IsOS(on) {
		size = min(size, segmentOnOther)
	}

	meta := &metaStore{on: on}
	files := newSegments(on, dir)
	if err := finishFile(meta, files.files, dir, size); err != nil {
		return nil, err
	}

	log, err := wal.Open(dir, wal.WithLogger(logger.Named("wal")), wal.WithMetaStore(meta), wal.WithSegmentFiler(files), wal.WithSegmentSize(size))
	if err != nil {
		return nil, err
	}

	l := &raftLog{WAL: log, dir: dir, files: files.files, over: make(chan struct{})}

	// Raft-wal begins a new file beside its callers, and only logs that it could not.
	files.files.failed = func(err error) { _ = l.fail(err) }
	meta.failed = files.files.failed
	return l, nil
}

// finishFile repairs a crash between filling the log's last file and noting that: it seals the file and lists the next.
// Otherwise raft-wal would refuse every append.
func finishFile(meta *metaStore, files *logFiles, dir string, size int) error {
	state, err := meta.Load(dir)
	if err != nil || len(state.Segments) == 0 {
		return err
	}

	last := &state.Segments[len(state.Segments)-1]
	if !last.SealTime.IsZero() {
		return nil
	}

	// held is what the file has up to its last whole append. held.index is 0 unless the file ends with an index, and so is
	// full.
	held, err := files.check(*last)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it was to be made next
	}
	if err != nil || held.index == 0 {
		return err
	}

	// settle erases what follows that append, and syncs the file.
	if _, err := files.settle(segment.FileName(*last), held.end); err != nil {
		return err
	}

	last.MaxIndex = held.next(*last) - 1
	last.IndexStart = uint64(held.index)
	last.SealTime = time.Now()
	next := last.MaxIndex + 1
	state.Segments = append(state.Segments, types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: next, MinIndex: next, Codec: last.Codec, CreateTime: time.Now(), SizeLimit: uint32(size),
	})
	state.NextSegmentID++

	return meta.CommitState(state)
}

// follow drops the whole log if it ends before the newest snapshot. That happens after a crash just after another replica
// has sent the snapshot. The entries after the snapshot could not be appended to such a log.
func (l *raftLog) follow(snapshots *diskSnapshots) error {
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

// fail notes the first failure, and returns it.
func (l *raftLog) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.failed == nil {
		l.failed = diskError(l.dir, err)
		if l.tell != nil {
			go l.tell(l.failed)
		}
	}

	return l.failed
}

func (l *raftLog) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed
}

// stop handles a failure at which raft would panic. While raft runs, it blocks raft's calling goroutine until the group
// closes, and then ends that goroutine. Before raft runs, it returns the failure.
func (l *raftLog) stop(err error) error {
	err = l.fail(err)
	l.mu.Lock()
	running := l.tell != nil
	l.mu.Unlock()

	if running {
		<-l.over
		runtime.Goexit()
	}

	return err
}

// run notes that raft runs, and sets the function that is told of a failure. It is also told of one that came before.
func (l *raftLog) run(tell func(error)) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.tell = tell
	if l.failed != nil {
		go tell(l.failed)
	}
}

// GetLog implements raft.LogStore.
func (l *raftLog) GetLog(index uint64, entry *raft.Log) error {
	if first, err := l.FirstIndex(); err == nil && index < first {
		return raft.ErrLogNotFound // raft-wal goes on showing what was dropped from its last file
	}

	if cached := l.slotOf(index).Load(); cached != nil && cached.Index == index {
		*entry = *cached
		return nil
	}

	err := l.WAL.GetLog(index, entry)
	if errors.Is(err, fs.ErrClosed) { // raft-wal has dropped the file meanwhile
		err = l.WAL.GetLog(index, entry)
	}

	if err == nil || errors.Is(err, wal.ErrNotFound) || errors.Is(err, wal.ErrClosed) {
		return err
	}

	return l.stop(err)
}

func (l *raftLog) slotOf(index uint64) *atomic.Pointer[raft.Log] {
	return &l.recent[index%uint64(len(l.recent))]
}

// StoreLog implements raft.LogStore.
func (l *raftLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *raftLog) StoreLogs(entries []*raft.Log) error {
	return l.write(func() error {
		if err := l.require(entries); err != nil {
			return err
		}
		if err := l.WAL.StoreLogs(entries); err != nil {
			return err
		}

		for _, entry := range entries {
			l.slotOf(entry.Index).Store(entry)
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

	err := write()
	if err == nil || errors.Is(err, wal.ErrClosed) {
		return err
	}

	return l.fail(err)
}

// Set implements raft.StableStore.
func (l *raftLog) Set(key, value []byte) error {
	err := l.write(func() error { return l.WAL.Set(key, value) })
	if err != nil {
		return l.stop(err)
	}
	return nil
}

// SetUint64 implements raft.StableStore.
func (l *raftLog) SetUint64(key []byte, value uint64) error {
	return l.Set(key, order.AppendUint64(nil, value))
}

// Close implements io.Closer.
func (l *raftLog) Close() error {
	return errors.Join(l.WAL.Close(), l.files.synced.Close())
}

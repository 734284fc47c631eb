package consensus

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// This file reads the directory of a stopped silo, to recover from a lost quorum. Nothing here changes that directory.
//
// An entry of Raft's log holds a batch of the state machine's entries. An index counts the former, and a position the latter.

// Lock locks a data directory until unlock is called. It fails with *InUse.
func Lock(dir string) (unlock func() error, err error) { return lock(disk.OS, dir) }

// StoppedStore is the identity of a data directory that no silo uses.
type StoppedStore struct {
	ID       string
	Cluster  string            // empty if the store has never been a member
	Settings string            // the settings that all stores of a cluster must share: see Store.Settle
	Addrs    map[string]string // the last known address of each store, this one included

	dir    string
	unlock func() error
}

// OpenStopped reads the identity of a data directory, and keeps silos out of it until Close. It fails with *InUse, *Damaged or
// *NewerBuild. The error matches fs.ErrNotExist if dir is not a data directory.
func OpenStopped(dir string) (*StoppedStore, error) {
	state, err := readState(disk.OS, dir)
	if err != nil {
		return nil, err
	}

	known, err := loadIncarnations(disk.OS, dir, state.StoreID)
	if err != nil {
		return nil, err
	}

	addrs := map[string]string{state.StoreID: known.self.Addr}
	for id, incarnation := range known.others {
		addrs[id] = incarnation.Addr
	}

	unlock, err := lockStopped(dir)
	if err != nil {
		return nil, err
	}

	return &StoppedStore{ID: state.StoreID, Cluster: state.ClusterID, Settings: state.Settings, Addrs: addrs, dir: dir, unlock: unlock}, nil
}

// lockStopped is Lock, but creates no file. No silo can be using a directory that has no lock file, or is mounted read-only.
func lockStopped(dir string) (unlock func() error, err error) {
	_, err = os.Stat(filepath.Join(dir, "lock"))
	if err == nil {
		unlock, err = Lock(dir)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EROFS) {
		return func() error { return nil }, nil
	}

	return unlock, err
}

// Close unlocks the directory.
func (s *StoppedStore) Close() error { return s.unlock() }

// IsReplica reports whether the store was a member of an additional Raft group when it stopped. part names the subdirectory of
// that group: see [Store.Part].
func (s *StoppedStore) IsReplica(part string) (bool, error) {
	state, err := readState(disk.OS, filepath.Join(s.dir, part))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}

	return err == nil && state.ClusterID != "" && !state.Removed, err
}

// StoppedLog is the log and the snapshots of a stopped replica. Raft does not store how much of a log is committed, so every
// stored entry counts as committed.
type StoppedLog struct {
	Term, Index uint64    // of Raft's last entry; of two replicas, the one with the greater pair is more up to date
	Position    uint64    // of the last entry
	Time        time.Time // when the last entry was appended, by its leader's clock; zero if that is unknown
	Members     []string  // the stores of the newest configuration

	dir       string
	log       *raftLog
	snapshots *diskSnapshots
	starts    []replayStart // the newest first
}

// replayStart is a state from which the log can be replayed to its end.
type replayStart struct {
	snapshot *snapshotMeta // nil for the empty state
	index    uint64
	position uint64
}

// ReadStoppedLog opens the replica that had dir as its Config.Dir. It fails with *Damaged or *DiskFailed. Opening a log repairs
// what a crash has left, so it works on a copy of the log in memory.
func ReadStoppedLog(dir string) (*StoppedLog, error) {
	if err := checkLogExists(Config{FS: disk.OS, Dir: dir}); err != nil {
		return nil, err
	}

	memory, err := copyToMemory(filepath.Join(dir, "raft"))
	if err != nil {
		return nil, classifyDiskError(dir, err)
	}

	log, err := openLog(memory, memoryDir, memorySegmentSize, hclog.NewNullLogger())
	if err != nil {
		return nil, classifyDiskError(dir, err)
	}

	l := &StoppedLog{dir: dir, log: log, snapshots: &diskSnapshots{
		fsys: disk.OS, dir: filepath.Join(dir, snapshotDir), log: slog.New(slog.DiscardHandler), watermarks: log.files.synced, checkResults: map[string]error{},
	}}
	if err := l.inspect(); err != nil {
		return nil, errors.Join(classifyDiskError(dir, err), l.Close())
	}

	return l, nil
}

// memoryDir is where copyToMemory puts the files.
const memoryDir = "raft"

// copyToMemory returns an in-memory file system with a copy of the files of a directory.
func copyToMemory(dir string) (disk.FS, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	memory := disk.NewMemory()
	if err := disk.MakeDir(memory, memoryDir); err != nil {
		return nil, err
	}

	for _, file := range files {
		dest, err := memory.Create(memory.PathJoin(memoryDir, file.Name()), disk.Category)
		if err != nil {
			return nil, err
		}

		_, err = copyFile(dest, disk.OS, filepath.Join(dir, file.Name()))
		if err := errors.Join(err, dest.Close()); err != nil {
			return nil, err
		}
	}

	return memory, nil
}

// Close frees the copy of the log.
func (l *StoppedLog) Close() error { return l.log.Close() }

// inspect verifies the replica, and finds the end of its log and the states that a replay can start from.
func (l *StoppedLog) inspect() error {
	first, err := l.log.FirstIndex()
	if err != nil {
		return err
	}

	last, err := l.log.LastIndex()
	if err != nil {
		return err
	}

	if err := l.snapshots.check(first, last); err != nil {
		return err
	}
	if err := l.findStarts(first); err != nil {
		return err
	}
	if len(l.starts) == 0 {
		return errors.New("its log is empty")
	}

	newest := l.starts[0]
	l.Index = newest.index
	l.Position = newest.position

	if newest.snapshot != nil {
		l.Term = newest.snapshot.Term
		l.setMembers(newest.snapshot.Configuration)

		// A snapshot that came from the leader may have replaced the log. If the log lacks the snapshot's last entry, a replay
		// cannot start from an older state. If the log has an entry of another term there, the entries after it do not count
		// either.
		var entry raft.Log
		err := l.log.GetLog(newest.index, &entry)
		switch {
		case errors.Is(err, raft.ErrLogNotFound):
			l.starts = l.starts[:1]
		case err != nil:
			return err
		case entry.Term != l.Term:
			l.starts = l.starts[:1]
			return nil
		}
		l.Time = entry.AppendedAt
	}

	return l.scan(last)
}

// findStarts lists the intact snapshots, and the empty state if the log is complete. first is the log's first index.
func (l *StoppedLog) findStarts(first uint64) error {
	all, err := l.snapshots.List()
	if err != nil {
		return err
	}

	for i, meta := range all {
		stored, err := l.snapshots.loadMeta(meta.ID)
		if err != nil {
			return err
		}

		// check has verified the newest one.
		if i > 0 && (first > stored.Index+1 || l.snapshots.verify(stored) != nil) {
			continue
		}

		start := replayStart{snapshot: stored, index: stored.Index}
		err = l.readSnapshot(stored, func(point logPoint, _ io.Reader) error {
			start.position = point.position
			return nil
		})
		if err != nil {
			return err
		}
		l.starts = append(l.starts, start)
	}

	if first == 1 {
		l.starts = append(l.starts, replayStart{})
	}

	return nil
}

// scan advances the recorded end of the log over the entries that follow it, up to the index last.
func (l *StoppedLog) scan(last uint64) error {
	for l.Index < last {
		entry, batch, err := l.read(l.Index + 1)
		if err != nil {
			return err
		}
		if entry.Term < l.Term { // left over from before a snapshot: see snapshotBase
			return nil
		}

		l.Index = entry.Index
		l.Term = entry.Term
		l.Time = entry.AppendedAt
		l.Position += uint64(len(batch))
		if entry.Type == raft.LogConfiguration {
			l.setMembers(raft.DecodeConfiguration(entry.Data))
		}
	}

	return nil
}

func (l *StoppedLog) setMembers(c raft.Configuration) {
	l.Members = nil
	for _, server := range c.Servers {
		l.Members = append(l.Members, string(server.ID))
	}
}

// read returns an entry of Raft's log, and its batch if it has one.
func (l *StoppedLog) read(index uint64) (entry raft.Log, batch [][]byte, err error) {
	err = l.log.GetLog(index, &entry)
	if err == nil && entry.Type == raft.LogCommand {
		batch, err = splitBatch(entry.Data)
	}
	if err != nil {
		return entry, nil, fmt.Errorf("reading log entry %d: %w", index, err)
	}

	return entry, batch, nil
}

// readSnapshot calls use with the header of a snapshot, and the bytes of the state machine.
func (l *StoppedLog) readSnapshot(meta *snapshotMeta, use func(logPoint, io.Reader) error) error {
	f, err := os.Open(l.snapshots.path(meta.ID, stateFile))
	if err != nil {
		return err
	}
	defer f.Close()

	r := bufio.NewReaderSize(f, 1<<16)
	point, err := readSnapshotHeader(r)
	if err != nil {
		return err
	}

	return use(point, r)
}

// Earliest returns the position of the oldest state that Replay can start from.
func (l *StoppedLog) Earliest() uint64 { return l.starts[len(l.starts)-1].position }

// Replayer is the state machine of [StoppedLog.Replay].
type Replayer interface {
	// Restore is called first, with a snapshot, or with nil if the replay starts from the empty state. files is the directory
	// with the files of a checkpoint, or empty.
	Restore(state io.Reader, files string) error
	// Apply applies the next entry.
	Apply(position uint64, entry []byte) error
}

// Replay restores the newest state whose position is at most from, and applies all entries after it. It stops at the first
// error of r, and returns that.
func (l *StoppedLog) Replay(ctx context.Context, from uint64, r Replayer) error {
	for _, start := range l.starts {
		if start.position <= from {
			return l.replayFrom(ctx, start, r)
		}
	}

	return fmt.Errorf("the snapshots in %s are all after position %d", l.dir, from)
}

func (l *StoppedLog) replayFrom(ctx context.Context, start replayStart, r Replayer) error {
	if err := l.restore(start.snapshot, r); err != nil {
		return err
	}

	position := start.position
	for index := start.index + 1; index <= l.Index; index++ {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		_, batch, err := l.read(index)
		if err != nil {
			return classifyDiskError(l.dir, err)
		}

		for _, entry := range batch {
			position++
			if err := r.Apply(position, entry); err != nil {
				return err
			}
		}
	}

	return nil
}

func (l *StoppedLog) restore(meta *snapshotMeta, r Replayer) error {
	if meta == nil {
		return r.Restore(nil, "")
	}

	var files string
	if len(meta.Files) > 0 {
		files = l.snapshots.path(meta.ID, filesDir)
	}

	return l.readSnapshot(meta, func(_ logPoint, state io.Reader) error { return r.Restore(state, files) })
}

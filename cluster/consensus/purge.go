package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/disk"
)

// Purge removes old entries from the disk, when a silo erases data. It seals the log's current file, and takes new snapshots
// until the old ones are gone. Then it deletes the log up to the sealed file, and checks that no older file is left.

// sealRequest is Purge's request to seal the log's last file before it is full, because raft-wal removes only whole files.
// checkedWriter (log_segment_writer.go) carries it out after the next append.
type sealRequest struct {
	wanted atomic.Bool   // the next append is the last of its file
	last   atomic.Uint64 // the last index of the file that was sealed on request; 0 while the request is pending
}

// sealIfWanted is called after each append, and seals the file if Purge has requested that. Raft-wal then finds the file full,
// and starts the next.
func (w *checkedWriter) sealIfWanted() error {
	if !w.sealRequest.wanted.Load() {
		return nil
	}

	_, err := w.ForceSeal()
	w.sealRequest.wanted.Store(false)
	if err == nil {
		w.sealRequest.last.Store(w.LastIndex())
	}

	return err
}

// maxPurgeSnapshots limits the snapshots that a purge attempts. Two are enough, unless an old snapshot is still being
// sent to another replica. Each further attempt first waits for purgeRetryDelay.
const maxPurgeSnapshots, purgeRetryDelay = 30, time.Second

// Purge removes all log files and all snapshots that this replica has now. It takes two snapshots first, so the replica can still
// start if one is damaged. advance must get an entry appended, and wait until this replica has applied it. Calls of Purge must
// not overlap.
func (g *Group) Purge(ctx context.Context, advance func(context.Context) error) (err error) {
	log := g.storage.disk
	if log == nil {
		return g.purgeMemory(ctx, advance)
	}

	seal := &log.files.sealRequest
	snapshots := g.fsmAdapter.snapshots.SnapshotStore.(*diskSnapshots)

	// Have the last file sealed. Every entry so far is then in a file that can be deleted whole.
	seal.last.Store(0)
	for seal.wanted.Store(true); seal.last.Load() == 0; {
		if err := advance(ctx); err != nil {
			return err
		}
	}

	// Each attempt takes a snapshot, and the two newest are kept. advance appends an entry first, because raft takes no snapshot
	// of an unchanged state.
	for attempt := range maxPurgeSnapshots {
		if attempt >= snapshotsKept && !backoff.Sleep(ctx, purgeRetryDelay) {
			return context.Cause(ctx)
		}
		if err := advance(ctx); err != nil {
			return err
		}

		err = g.Snapshot()
		if err != nil { // raft refuses while the members change
			continue
		}

		err = log.purge(snapshots, seal.last.Load())
		if err == nil {
			break
		}
	}

	return err
}

// purgeMemory drops the applied entries of a log in memory. A restart or a new replica would apply them again.
func (g *Group) purgeMemory(ctx context.Context, advance func(context.Context) error) error {
	upTo := g.raft.AppliedIndex()
	if err := advance(ctx); err != nil {
		return err
	}
	if err := g.Snapshot(); err != nil {
		return err
	}

	first, err := g.storage.log.FirstIndex()
	if err != nil || first == 0 || first > upTo {
		return err
	}

	return g.storage.log.DeleteRange(first, upTo)
}

// purge deletes the log up to upTo, which is the last index of a file. It fails if a snapshot at or before upTo remains
// afterwards, or a log file that begins at or before upTo.
func (l *raftLog) purge(snapshots *diskSnapshots, upTo uint64) error {
	// compactionLimit returns the last index that neither a retained snapshot nor a transfer needs in the log.
	if snapshots.compactionLimit() <= upTo {
		return errors.New("another replica is fetching a snapshot")
	}
	if err := l.DeleteRange(1, upTo); err != nil {
		return err
	}

	fsys := snapshots.fsys
	snapshotNames, err := fsys.List(snapshots.dir)
	for _, name := range snapshotNames {
		if _, index, _ := parseSnapshotName(name); index > 0 && index <= upTo || name == fetchedDir {
			return fmt.Errorf("snapshot %s is still in use", name)
		}
	}

	files, listErr := fsys.List(l.dir)
	for _, name := range files {
		first, _, _ := strings.Cut(name, "-") // a file is named after its first index
		if index, _ := strconv.ParseUint(first, 10, 64); strings.HasSuffix(name, segmentSuffix) && index <= upTo {
			return fmt.Errorf("the file %s of the log is still in use", name)
		}
	}

	return cmp.Or(err, listErr, disk.SyncDir(fsys, snapshots.dir), disk.SyncDir(fsys, l.dir))
}

// Restores counts the snapshots that have replaced this replica's state since it was opened.
func (g *Group) Restores() uint64 { return g.fsmAdapter.restores.Load() }

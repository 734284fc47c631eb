package consensus

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// snapshotBase is the last entry that the replica's newest snapshot covers. The log continues after it. rosterLog and
// rosterSnapshots (members.go) share one, to work around a fault of raft.
//
// When raft installs a snapshot, it drops its whole log, but still believes that the log ends where it did. It then refuses
// every further entry, or panics for want of one that it had acknowledged (hashicorp/raft issue 697). So rosterLog keeps the
// entries after the base. Raft overwrites them as usual where the next leader's entries differ. To compare, raft reads the
// entry before them, which may be the base itself: see standIn.
type snapshotBase struct {
	moving sync.Mutex // held while a snapshot becomes the newest
	at     atomic.Pointer[entryID]
}

// entryID names an entry of raft's log.
type entryID struct{ index, term uint64 }

// errSuperseded refuses a snapshot that took so long that a newer one, or another copy of it, was stored first. Raft would
// go back to the late snapshot, and drop what this replica has acknowledged since.
var errSuperseded = errors.New("the snapshot is older than what this replica has acknowledged")

func (b *snapshotBase) get() entryID {
	if at := b.at.Load(); at != nil {
		return *at
	}
	return entryID{}
}

// supersedes says whether the replica, whose log ends at end, must refuse a snapshot up to index: it has a newer snapshot,
// or the same one and entries after it. A longer log alone is no reason, because it can end with entries that nobody else
// has.
func (b *snapshotBase) supersedes(index, end uint64) bool {
	at := b.get().index
	return index < at || index == at && index < end
}

// move completes the snapshot in sink and makes it the base. It cancels the snapshot if a newer one was stored meanwhile.
func (b *snapshotBase) move(to entryID, sink raft.SnapshotSink) error {
	b.moving.Lock()
	defer b.moving.Unlock()

	if to.index < b.get().index {
		return errors.Join(errSuperseded, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}

	b.at.Store(&to)
	return nil
}

// standIn makes up an entry for the base's index, which the log no longer has, and says whether it did. Raft reads that
// entry only to compare its term. Index 1 is the exception: raft would send that entry to a follower, and must send the
// snapshot instead.
func (b *snapshotBase) standIn(index uint64, entry *raft.Log) bool {
	at := b.get()
	if index != at.index || index <= 1 {
		return false
	}

	*entry = raft.Log{Index: at.index, Term: at.term, Type: raft.LogNoop}
	return true
}

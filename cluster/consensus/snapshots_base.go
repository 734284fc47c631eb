package consensus

import (
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// snapshotBase is the last entry that the replica's newest snapshot covers. The log continues after it. trackedLog and
// trackedSnapshots (members.go) share one, to work around a bug in raft.
//
// When raft installs a snapshot, it drops its whole log, but still assumes that the log ends where it did. It then refuses every
// further entry, or panics because it lacks an entry that it had acknowledged (hashicorp/raft issue 697). So trackedLog keeps the
// entries after the base. Raft overwrites them as usual where the next leader's entries differ. To compare, raft reads the entry
// before them, which may be the base itself: see fillPlaceholder.
type snapshotBase struct {
	advanceMu sync.Mutex // held while a snapshot becomes the newest
	entry     atomic.Pointer[entryID]
}

// entryID identifies an entry of raft's log.
type entryID struct{ index, term uint64 }

// errSuperseded rejects a snapshot that took so long that a newer one, or another copy of it, was stored first. Otherwise raft
// would roll back to the late snapshot, and drop the entries that this replica has acknowledged since.
var errSuperseded = errors.New("the snapshot is older than what this replica has acknowledged")

func (b *snapshotBase) get() entryID {
	if entry := b.entry.Load(); entry != nil {
		return *entry
	}
	return entryID{}
}

// supersedes reports whether the replica, whose log ends at lastIndex, must reject a snapshot up to index. It must if it has a
// newer snapshot, or the same snapshot and entries after it. A longer log alone is not a reason, because the log can end with
// entries that no other replica has.
func (b *snapshotBase) supersedes(index, lastIndex uint64) bool {
	baseIndex := b.get().index
	return index < baseIndex || index == baseIndex && index < lastIndex
}

// advance completes the snapshot in sink and makes it the base. It cancels the snapshot if a newer one was stored meanwhile.
func (b *snapshotBase) advance(newBase entryID, sink raft.SnapshotSink) error {
	b.advanceMu.Lock()
	defer b.advanceMu.Unlock()

	if newBase.index < b.get().index {
		return errors.Join(errSuperseded, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}

	b.entry.Store(&newBase)
	return nil
}

// fillPlaceholder sets entry to a placeholder if index is the base, which the log no longer has, and reports whether it did. Raft
// reads that entry only to compare its term. Index 1 is the exception: raft would send that entry to a follower, and must send
// the snapshot instead.
func (b *snapshotBase) fillPlaceholder(index uint64, entry *raft.Log) bool {
	base := b.get()
	if index != base.index || index <= 1 {
		return false
	}

	*entry = raft.Log{Index: base.index, Term: base.term, Type: raft.LogNoop}
	return true
}

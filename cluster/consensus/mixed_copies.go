package consensus

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// This file detects a cluster that was restarted from copies of data directories of different ages. A replica may then have
// a snapshot of committed entries that the leader lacks. guardSnapshot gives the transport a check of incoming requests. If
// a leader sends other entries in their place, the replica stops with *MixedCopies.

// MixedCopies reports that silos were started from copies of their directories that were taken at different times.
type MixedCopies struct {
	Dir string // the directory of the silo that refuses to serve
	// Proof describes the evidence of the mismatch, and Advice tells the administrator what to do.
	Proof  string
	Advice string
}

func (e *MixedCopies) Error() string {
	return fmt.Sprintf("data directory %s is inconsistent with those of the other silos, because they are copies of different ages: %s. %s",
		cmp.Or(e.Dir, "in memory"), e.Proof, e.Advice)
}

// NewerCopy returns the error for a directory that holds data which the running cluster has lost.
func NewerCopy(dir, proof string) *MixedCopies {
	return &MixedCopies{dir, proof, "Keep this directory: no other may have these changes. " +
		"To go on without them, run siloctl remove with this silo's address, and start it with a new directory. Otherwise restore a backup"}
}

// isOverwrittenBy reports whether a leader's request has entries that would replace entries covered by the snapshot. Those were
// committed, so the leader's log has been rolled back. Raft would accept the new entries and keep the snapshot's state, and this
// replica would diverge permanently. Requests of a deposed leader, whose term is below this replica's, do not count, because raft
// rejects them itself.
func (snapshot logPoint) isOverwrittenBy(rpc raft.RPC, term uint64) bool {
	request, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	return isAppend && request.Term >= term && slices.ContainsFunc(request.Entries, func(e *raft.Log) bool {
		return e.Index <= snapshot.index && e.Term > snapshot.term
	})
}

// guardSnapshot makes the replica fail if a leader lacks entries of the replica's newest snapshot. Call it before raft runs.
func (g *Group) guardSnapshot() error {
	all, err := g.storage.snapshots.List()
	if err != nil {
		return fmt.Errorf("consensus: listing snapshots: %w", err)
	}

	if len(all) > 0 {
		term, _ := g.storage.stable.GetUint64([]byte("CurrentTerm")) // raft reads it next, and reports an error
		newest := logPoint{index: all[0].Index, term: all[0].Term}
		g.transport.shouldReject.Store(new(func(rpc raft.RPC) bool {
			if !newest.isOverwrittenBy(rpc, term) {
				return false
			}
			g.fsmAdapter.fail(NewerCopy(g.cfg.Dir, "it has a snapshot of entries that the leader of the log lacks"))
			return true
		}))
	}

	return nil
}

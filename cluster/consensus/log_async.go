package consensus

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// asyncLog lets a leader send entries while it writes them, so that a commit takes the time of one sync instead of two (Ongaro's
// dissertation, section 10.2.1). Raft counts the leader's copy from the moment that StoreLogs returns, so such an entry must have
// no effect until it is durable here:
//
//   - the state machine does not apply it (awaitDurable);
//   - no follower is told that it is committed (capCommitIndex);
//   - a replica that is no longer the leader does not acknowledge it to its successor (GetLog).
//
// At most one write is in progress, and all other changes to the log wait for it. A nil *asyncLog never has a write in progress.
type asyncLog struct {
	raft.LogStore
	raft      atomic.Pointer[raft.Raft] // nil until raft runs
	transport *transport
	pending   atomic.Pointer[pendingWrite] // the write that is in progress or has failed; nil once it has succeeded
}

// pendingWrite is one append that runs in the background.
type pendingWrite struct {
	entries []*raft.Log
	done    chan struct{}
	err     error // read after done
}

func (w *pendingWrite) firstIndex() uint64 { return w.entries[0].Index }

func (l *asyncLog) isLeader() bool {
	r := l.raft.Load()
	return r != nil && r.State() == raft.Leader
}

// awaitDurable waits until the entries up to index are durable. It returns an error if they never will be.
func (l *asyncLog) awaitDurable(index uint64) error {
	if l == nil {
		return nil
	}

	w := l.pending.Load()
	if w == nil || index < w.firstIndex() {
		return nil
	}

	<-w.done
	return w.err
}

// flush waits until all entries are durable.
func (l *asyncLog) flush() error { return l.awaitDurable(^uint64(0)) }

// capCommitIndex lowers the commit index of an outgoing request, so that it covers only entries that are durable here.
func (l *asyncLog) capCommitIndex(r *raft.AppendEntriesRequest) {
	if l == nil {
		return
	}

	if w := l.pending.Load(); w != nil {
		r.LeaderCommitIndex = min(r.LeaderCommitIndex, w.firstIndex()-1)
	}
}

// StoreLog implements raft.LogStore.
func (l *asyncLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. On a leader that has followers it returns before the sync, if all entries are batches.
func (l *asyncLog) StoreLogs(entries []*raft.Log) error {
	if err := l.flush(); err != nil {
		return err
	}

	// An open pipeline (a stream of AppendEntries requests) means that a follower can be sent the entries during the sync. Only
	// batches (raft.LogCommand) are written asynchronously: a configuration has effects as soon as it is stored
	// (trackedLog.StoreLogs). Tests can turn this off with tuning.Values.SendAhead.
	async := tuning.Get().SendAhead && l.isLeader() && l.transport.pipelines.Load() > 0
	if len(entries) == 0 || !async || slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) {
		return l.LogStore.StoreLogs(entries)
	}

	w := &pendingWrite{entries: entries, done: make(chan struct{})}
	l.pending.Store(w)

	go func() { // Close waits for it
		w.err = l.LogStore.StoreLogs(entries)
		if w.err == nil {
			l.pending.Store(nil)
		}
		close(w.done)
	}()

	return nil
}

// GetLog implements raft.LogStore. A leader reads the entries of the pending write from memory, to send them. Any other replica
// waits until they are durable, because raft reads an entry before it acknowledges that entry to a new leader.
func (l *asyncLog) GetLog(index uint64, entry *raft.Log) error {
	if w := l.pending.Load(); w != nil && index >= w.firstIndex() && index-w.firstIndex() < uint64(len(w.entries)) && l.isLeader() {
		*entry = *w.entries[index-w.firstIndex()]
		return nil
	}

	if err := l.awaitDurable(index); err != nil {
		return err
	}

	return l.LogStore.GetLog(index, entry)
}

// FirstIndex implements raft.LogStore.
func (l *asyncLog) FirstIndex() (uint64, error) {
	if err := l.flush(); err != nil {
		return 0, err
	}
	return l.LogStore.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (l *asyncLog) LastIndex() (uint64, error) {
	if err := l.flush(); err != nil {
		return 0, err
	}
	return l.LogStore.LastIndex()
}

// DeleteRange implements raft.LogStore.
func (l *asyncLog) DeleteRange(first, last uint64) error {
	if err := l.flush(); err != nil {
		return err
	}
	return l.LogStore.DeleteRange(first, last)
}

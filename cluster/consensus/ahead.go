package consensus

import (
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// aheadLog lets a leader send entries while it writes them, so that a commit takes the time of one sync and not of two
// (Ongaro's dissertation, section 10.2.1). Raft counts the leader's copy from the moment that StoreLogs returns. So
// nothing may follow from such an entry before it is durable here:
//
//   - the state machine does not apply it (await);
//   - no follower is told that it is committed (limit);
//   - a replica that does not lead any more does not acknowledge it to its successor (GetLog).
//
// One write is under way at a time, and all other changes of the log wait for it. A nil *aheadLog has none.
type aheadLog struct {
	raft.LogStore
	raft atomic.Pointer[raft.Raft] // nil until it runs
	net  *transport
	last atomic.Pointer[write] // the write that is under way or has failed; nil once it has succeeded
}

// write is one append that runs in the background.
type write struct {
	entries []*raft.Log
	done    chan struct{}
	err     error // read after done
}

func (w *write) first() uint64 { return w.entries[0].Index }

func (l *aheadLog) leads() bool {
	r := l.raft.Load()
	return r != nil && r.State() == raft.Leader
}

// await returns when the entries up to an index are durable, or why they never will be.
func (l *aheadLog) await(index uint64) error {
	if l == nil {
		return nil
	}

	w := l.last.Load()
	if w == nil || index < w.first() {
		return nil
	}

	<-w.done
	return w.err
}

// settle is await for all entries.
func (l *aheadLog) settle() error { return l.await(^uint64(0)) }

// limit lowers the commit index of an outgoing request, so that it covers only entries that are durable here.
func (l *aheadLog) limit(r *raft.AppendEntriesRequest) {
	if l == nil {
		return
	}

	if w := l.last.Load(); w != nil {
		r.LeaderCommitIndex = min(r.LeaderCommitIndex, w.first()-1)
	}
}

// StoreLog implements raft.LogStore.
func (l *aheadLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore. It returns early on a leader that has followers, for batches alone.
func (l *aheadLog) StoreLogs(entries []*raft.Log) error {
	if err := l.settle(); err != nil {
		return err
	}

	// An open pipeline means that a follower can be sent the entries during the sync. Only batches go early: a configuration
	// has effects as soon as it is stored (rosterLog.StoreLogs).
	early := tuning.Get().SendAhead && l.leads() && l.net.pipelines.Load() > 0
	if len(entries) == 0 || !early || slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type != raft.LogCommand }) {
		return l.LogStore.StoreLogs(entries)
	}

	w := &write{entries: entries, done: make(chan struct{})}
	l.last.Store(w)

	go func() { // Close waits for it
		w.err = l.LogStore.StoreLogs(entries)
		if w.err == nil {
			l.last.Store(nil)
		}
		close(w.done)
	}()

	return nil
}

// GetLog implements raft.LogStore. A leader reads the entries of the running write from memory, to send them. Any other
// replica waits until they are durable: raft reads an entry before it tells a new leader that it has that entry.
func (l *aheadLog) GetLog(index uint64, entry *raft.Log) error {
	if w := l.last.Load(); w != nil && index >= w.first() && index-w.first() < uint64(len(w.entries)) && l.leads() {
		*entry = *w.entries[index-w.first()]
		return nil
	}

	if err := l.await(index); err != nil {
		return err
	}

	return l.LogStore.GetLog(index, entry)
}

// FirstIndex implements raft.LogStore.
func (l *aheadLog) FirstIndex() (uint64, error) {
	if err := l.settle(); err != nil {
		return 0, err
	}
	return l.LogStore.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (l *aheadLog) LastIndex() (uint64, error) {
	if err := l.settle(); err != nil {
		return 0, err
	}
	return l.LogStore.LastIndex()
}

// DeleteRange implements raft.LogStore.
func (l *aheadLog) DeleteRange(first, last uint64) error {
	if err := l.settle(); err != nil {
		return err
	}
	return l.LogStore.DeleteRange(first, last)
}

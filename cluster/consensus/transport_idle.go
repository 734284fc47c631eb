package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// An idle raft leader sends each follower about 50 requests a second, and each wakes the process. Here the transport blocks
// raft's sending goroutines instead. awaitHeartbeatTime aligns heartbeats to the wall clock. waitWhileIdle blocks the replication to a
// follower that is up to date, until watchedLog reports a new entry. isRedundant drops requests that carry nothing new. See "Idle
// groups" in doc.go.
//
// This file uses three fields of pipeline (transport_pipeline.go): ackedIndex, the last entry that the follower has acknowledged; lastNotice,
// the content of the last request without entries; and repeatAt, the time at which that request is to be repeated. sendLock
// guards the last two. Each failed heartbeat increments the transport's heartbeatFailures, and wakes its logEnd.

// awaitHeartbeatTime waits for the first multiple of the heartbeat interval (Config.Beat) after a peer's last response.
func (t *transport) awaitHeartbeatTime(id raft.ServerID) {
	due := t.contact(id).at.Truncate(t.heartbeatInterval).Add(t.heartbeatInterval)
	wait := min(time.Until(due), t.heartbeatInterval) // the wall clock may have been changed
	if wait <= 0 {
		return
	}

	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-t.quit:
		return
	}

	// Make raft skip its own delay after this heartbeat. Otherwise raft would sleep, and wake the process only to wait here
	// again. interruptWait affects the goroutines of all followers, so one call per heartbeat interval is enough.
	isFirst := t.lastInterruptAt.Swap(due.UnixNano()) != due.UnixNano()
	if r := t.raft.Load(); isFirst && r != nil && r.State() == raft.Leader {
		_ = t.interruptWait(r)
	}
}

// interruptWait makes raft end its next wait early: a leader's delay between heartbeats, or a follower's wait for a leader. Raft
// does that whenever its timeout is lowered, so interruptWait raises the timeout by a nanosecond and lowers it again.
func (t *transport) interruptWait(r *raft.Raft) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	usual := r.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++

	return errors.Join(r.ReloadConfig(longer), r.ReloadConfig(usual))
}

// commitNotice is the content of a request without entries, with the number of heartbeats that had failed by then. Two equal
// notices give a follower the same information.
type commitNotice struct{ term, lastIndex, committed, failures uint64 }

func (p *pipeline) noticeOf(r *raft.AppendEntriesRequest) commitNotice {
	return commitNotice{r.Term, r.PrevLogEntry, r.LeaderCommitIndex, p.transport.heartbeatFailures.Load()}
}

// isRedundant reports whether a request tells the follower nothing new, and so need not be sent. After a failed heartbeat a
// request is sent anyway, because a follower that has restarted must be told what is committed. A request is also sent
// periodically, because only that reveals a broken connection.
func (p *pipeline) isRedundant(r *raft.AppendEntriesRequest) bool {
	if len(r.Entries) > 0 {
		return false
	}

	notice := p.noticeOf(r)
	now := time.Now()
	if notice == p.lastNotice && now.Before(p.repeatAt) {
		return true
	}

	// Repeat after 2.5 times Config.Heartbeat, at a moment when the process wakes for a heartbeat anyway.
	untilHeartbeat := now.Add(p.transport.repeatInterval).Round(p.transport.heartbeatInterval).Sub(now)
	p.lastNotice, p.repeatAt = notice, now.Add(untilHeartbeat) // with the monotonic clock
	return false
}

// waitWhileIdle blocks raft's goroutine while the follower has the whole log, and has been told that it is committed. Raft would
// poll for a new commit every Config.CommitLag, but there is none without a new entry. The wait ends with such an entry, with a
// failed heartbeat, or when the request is to be repeated. It reports whether the request still needs to be sent.
func (p *pipeline) waitWhileIdle(r *raft.AppendEntriesRequest) (send bool) {
	// Without entries, PrevLogEntry is the end of what was sent. Wait only if all of that is committed and acknowledged.
	if len(r.Entries) > 0 || r.LeaderCommitIndex != r.PrevLogEntry || p.ackedIndex.Load() != r.PrevLogEntry {
		return true
	}

	logChanged := p.transport.logEnd.await(r.PrevLogEntry) // subscribe first, so that no heartbeat failure is missed
	p.sendLock <- struct{}{}
	alreadySent := p.noticeOf(r) == p.lastNotice
	repeatAt := p.repeatAt
	<-p.sendLock

	if logChanged == nil || !alreadySent { // the log has grown, or the follower has not been told this yet
		return true
	}

	timer := time.NewTimer(time.Until(repeatAt))
	defer timer.Stop()

	select {
	case <-timer.C:
		node := p.transport.raft.Load() // a replica that has stepped down must not delay the election
		return node != nil && node.State() == raft.Leader && node.CurrentTerm() == r.Term
	case <-logChanged:
	case <-p.closed:
	case <-p.transport.quit:
	}

	return false
}

// logEnd holds the index of the last entry that raft has begun to store, and wakes the goroutines that wait for another entry.
// The zero value is ready for use.
type logEnd struct {
	index   atomic.Uint64
	mu      sync.Mutex
	changed chan struct{} // nil while nobody waits
}

func (e *logEnd) wake() {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

// await returns a channel that the next wake-up closes, or nil if the log does not end at the index.
func (e *logEnd) await(index uint64) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.index.Load() != index {
		return nil
	}

	if e.changed == nil {
		e.changed = make(chan struct{})
	}

	return e.changed
}

// watchedLog is the outermost layer of the log, which raft calls. It notifies the transport of new entries.
type watchedLog struct {
	raft.LogStore
	transport *transport
}

// StoreLog implements raft.LogStore.
func (l watchedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l watchedLog) StoreLogs(entries []*raft.Log) error {
	if n := len(entries); n > 0 {
		l.transport.logEnd.index.Store(entries[n-1].Index)
		l.transport.logEnd.wake()
	}
	return l.LogStore.StoreLogs(entries)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

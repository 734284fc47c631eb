package consensus

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// An idle leader of raft sends each follower about 50 requests a second, and each wakes the process. Here the transport
// blocks raft's sending goroutines instead. awaitBeat aligns heartbeats to the wall clock. waitWhileIdle blocks the
// replication to a follower that is up to date, until watchedLog reports a new entry. repeats drops requests that say
// nothing new. See "Idle groups" in doc.go.
//
// Of a pipeline (pace.go) this file uses: stored, the last entry that the follower has acknowledged; told, what the last
// request without entries said; and again, when that request is to be repeated. The channel sending is the lock of the last
// two. p.of is the transport. Each failed heartbeat raises its failures, and wakes its logEnd.

// awaitBeat waits for the first multiple of Config.Beat after a peer's last answer.
func (t *transport) awaitBeat(id raft.ServerID) {
	due := t.contact(id).at.Truncate(t.beat).Add(t.beat)
	wait := min(time.Until(due), t.beat) // the clock may have been set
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

	// Otherwise raft sleeps after this heartbeat, and wakes the process only to wait here. A prod reaches the goroutines of all
	// followers, so one for each beat is enough.
	isFirst := t.proddedBeat.Swap(due.UnixNano()) != due.UnixNano()
	if r := t.raft.Load(); isFirst && r != nil && r.State() == raft.Leader {
		_ = t.prod(r)
	}
}

// prod has raft cut its next pause short: that between a leader's heartbeats, or a follower's wait for a leader. Raft does that
// whenever its timeout is lowered, so prod raises the timeout by a nanosecond and lowers it again.
func (t *transport) prod(r *raft.Raft) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	usual := r.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++

	return errors.Join(r.ReloadConfig(longer), r.ReloadConfig(usual))
}

// commitNotice is the content of a request without entries, with the number of heartbeats that had failed by then. Two equal
// notices tell a follower the same.
type commitNotice struct{ term, end, committed, failures uint64 }

func (p *pipeline) tells(r *raft.AppendEntriesRequest) commitNotice {
	return commitNotice{r.Term, r.PrevLogEntry, r.LeaderCommitIndex, p.of.failures.Load()}
}

// repeats says that a request tells the follower nothing new, and need not be sent. After a failed heartbeat one is sent all
// the same: a follower that has started again must be told what is committed. And one is sent now and then, because only
// that shows whether this connection is broken.
func (p *pipeline) repeats(r *raft.AppendEntriesRequest) bool {
	if len(r.Entries) > 0 {
		return false
	}

	tells := p.tells(r)
	now := time.Now()
	if tells == p.told && now.Before(p.again) {
		return true
	}

	// Repeat after 2.5 times Config.Heartbeat, at a moment when the process wakes for a heartbeat anyway.
	untilBeat := now.Add(p.of.repeat).Round(p.of.beat).Sub(now)
	p.told, p.again = tells, now.Add(untilBeat) // with the monotonic clock
	return false
}

// waitWhileIdle blocks raft's goroutine while the follower has the whole log, and has been told that it is committed. Raft
// would look for a new commit every Config.CommitLag, but there is none without a new entry. The wait ends with such an
// entry, with a failed heartbeat, or when the request is to be repeated. It returns whether the request is still to be sent.
func (p *pipeline) waitWhileIdle(r *raft.AppendEntriesRequest) (send bool) {
	// Without entries, PrevLogEntry is the end of what was sent. Wait only if all of that is committed and acknowledged.
	if len(r.Entries) > 0 || r.LeaderCommitIndex != r.PrevLogEntry || p.stored.Load() != r.PrevLogEntry {
		return true
	}

	news := p.of.end.await(r.PrevLogEntry) // first, so that no failure is missed
	p.sending <- struct{}{}
	known := p.tells(r) == p.told
	again := p.again
	<-p.sending

	if news == nil || !known { // the log has grown, or the follower has not been told this yet
		return true
	}

	timer := time.NewTimer(time.Until(again))
	defer timer.Stop()

	select {
	case <-timer.C:
		own := p.of.raft.Load() // a replica that has stepped down must not delay the election
		return own != nil && own.State() == raft.Leader && own.CurrentTerm() == r.Term
	case <-news:
	case <-p.closed:
	case <-p.of.quit:
	}

	return false
}

// logEnd has the last entry that raft has begun to store, and wakes those who wait for another. The zero value is ready.
type logEnd struct {
	index atomic.Uint64
	mu    sync.Mutex
	news  chan struct{} // nil while nobody waits
}

func (e *logEnd) wake() {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.news != nil {
		close(e.news)
		e.news = nil
	}
}

// await returns a channel that the next wake closes, or nil if the log does not end at the index.
func (e *logEnd) await(index uint64) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.index.Load() != index {
		return nil
	}

	if e.news == nil {
		e.news = make(chan struct{})
	}

	return e.news
}

// watchedLog is the log as raft gets it. It tells the transport of new entries.
type watchedLog struct {
	raft.LogStore
	of *transport
}

// StoreLog implements raft.LogStore.
func (l watchedLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l watchedLog) StoreLogs(entries []*raft.Log) error {
	if n := len(entries); n > 0 {
		l.of.end.index.Store(entries[n-1].Index)
		l.of.end.wake()
	}
	return l.LogStore.StoreLogs(entries)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (l watchedLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic()
}

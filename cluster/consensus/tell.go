package consensus

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// Raft tells a follower of a commit with the next entries, or after Config.CommitLag. With Config.Prompt the leader does it at
// once if no entry waits. It sends the request without entries that raft would send later, and pipeline.repeats drops that one.

// commit is a batch that this replica has applied as the leader of its term. So it is durable here too.
type commit struct {
	term, index uint64
	outdated    chan struct{} // closed when there is a later one
}

// commits has the last commit that followers are to hear of. The zero value is ready.
type commits struct{ atomic.Pointer[commit] }

func (c *commits) last() *commit {
	if c.Load() == nil {
		c.CompareAndSwap(nil, &commit{outdated: make(chan struct{})})
	}
	return c.Load()
}

func (c *commits) announce(term, index uint64) {
	next := &commit{term, index, make(chan struct{})}
	for before := c.last(); before.index < index; before = c.Load() { // a later batch may have been faster
		if c.CompareAndSwap(before, next) {
			close(before.outdated)
		}
	}
}

// raise has a request tell of the commit. One of another term may be about other entries.
func (c *commit) raise(r *raft.AppendEntriesRequest) {
	if r.Term == c.term {
		r.LeaderCommitIndex = max(r.LeaderCommitIndex, min(c.index, r.PrevLogEntry+uint64(len(r.Entries))))
	}
}

// teller decides when a leader announces its commits. A nil *teller announces none.
//
// While batches follow each other closely, each carries the commit before it, and a request in between would only delay it.
// So after a streak of those the teller waits for the next. If the proposers wait for a follower instead, that ends the streak.
type teller struct {
	commits *commits

	mu     sync.Mutex
	last   time.Time // of a commit
	streak int
	pause  *time.Timer // nil unless a commit waits
}

// submitting is called before each batch.
func (t *teller) submitting() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pause != nil {
		t.pause.Stop()
		t.pause = nil
	}
	if t.streak++; time.Since(t.last) >= tuning.Get().TellPause {
		t.streak = 0
	}
}

// committed is called after each batch that has succeeded. Followed says that entries wait for the next.
func (t *teller) committed(term, index uint64, followed bool) {
	if t == nil || !tuning.Get().TellCommits {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch t.last = time.Now(); {
	case followed:
	case t.streak < tuning.Get().TellStreak:
		t.commits.announce(term, index)
	default:
		t.pause = time.AfterFunc(tuning.Get().TellPause, func() { t.commits.announce(term, index) })
	}
}

// tell sends the commits after c, until the pipeline ends. A slow follower holds up only its own.
func (p *pipeline) tell(c *commit) {
	for {
		select {
		case <-c.outdated:
		case <-p.closed:
			return
		}
		p.sending <- struct{}{}
		c = p.of.commits.last()
		r := p.next
		if c.raise(&r); r.LeaderCommitIndex > p.next.LeaderCommitIndex {
			p.send(&r, new(raft.AppendEntriesResponse))
		}
		<-p.sending
	}
}

// emptyAfter returns the request without entries that continues r.
func emptyAfter(r raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	if n := len(r.Entries); n > 0 {
		r.PrevLogEntry, r.PrevLogTerm = r.Entries[n-1].Index, r.Entries[n-1].Term
	}
	r.Entries = nil
	return r
}

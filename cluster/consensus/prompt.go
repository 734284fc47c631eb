package consensus

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// This file implements Config.Prompt. Raft tells a follower of a commit only with the next entries, or after
// Config.CommitLag. With Prompt, queue.settle announces a commit if no entry waits. The goroutine tell of each follower's
// pipeline then sends a request without entries at once. Raft would send the same request later, and pipeline.repeats drops
// that one.

// commit is a batch that this replica has applied as the leader of its term. So it is durable here too.
type commit struct {
	term, index uint64
	outdated    chan struct{} // closed when there is a later one
}

// commits has the last commit that followers are to hear of. The zero value is ready.
type commits struct {
	atomic.Pointer[commit]
	coming atomic.Pointer[func() bool] // see Group.Expect
}

// Expect tells a group with Config.Prompt how to find out that entries are about to be proposed. While coming returns true,
// their batch carries the last commit to the followers, and no separate request does. If they fail to come, followers learn
// of the commit after Config.CommitLag. coming must return at once.
func (g *Group) Expect(coming func() bool) { g.net.commits.coming.Store(&coming) }

func (c *commits) isBatchComing() bool {
	coming := c.coming.Load()
	return coming != nil && (*coming)()
}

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

// raise lifts a request's commit index to this commit, but not beyond the request's entries. It leaves a request of another
// term alone, because that may be about other entries.
func (c *commit) raise(r *raft.AppendEntriesRequest) {
	if r.Term == c.term {
		r.LeaderCommitIndex = max(r.LeaderCommitIndex, min(c.index, r.PrevLogEntry+uint64(len(r.Entries))))
	}
}

// tell sends the commits after c to the follower, until the pipeline ends. A slow follower delays no other. p.next is the
// request without entries that continues the last one sent, and the channel p.sending is its lock. So the follower hears
// only of commits among the entries that it has been sent.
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
		c.raise(&r)

		if r.LeaderCommitIndex > p.next.LeaderCommitIndex {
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

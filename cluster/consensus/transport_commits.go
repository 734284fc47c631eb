package consensus

import (
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// This file implements Config.Prompt, which makes a leader announce its commits at once.
//
// Raft tells a follower of a commit only with the next entries, or after Config.CommitLag. With Prompt, queue.resolveBatch announces a
// commit if no entry waits. The goroutine sendCommits of each follower's pipeline then sends an AppendEntries request without entries
// at once. Raft would send the same request later, and pipeline.isRedundant drops that one.

// commit is a batch that this replica has applied as the leader of its term. So it is durable here too.
type commit struct {
	term, index uint64
	superseded  chan struct{} // closed when there is a later one
}

// commitFeed holds the last commit to announce to the followers. The zero value is ready for use.
type commitFeed struct {
	atomic.Pointer[commit]
	expectBatch atomic.Pointer[func() bool] // see Group.Expect
}

// Expect tells a group with Config.Prompt how to find out that entries are about to be proposed. While isExpected returns true,
// their batch carries the last commit to the followers, and no separate request does. If they fail to come, followers learn
// of the commit after Config.CommitLag. isExpected must return at once.
func (g *Group) Expect(isExpected func() bool) { g.transport.commits.expectBatch.Store(&isExpected) }

func (c *commitFeed) isBatchExpected() bool {
	isExpected := c.expectBatch.Load()
	return isExpected != nil && (*isExpected)()
}

func (c *commitFeed) last() *commit {
	if c.Load() == nil {
		c.CompareAndSwap(nil, &commit{superseded: make(chan struct{})})
	}
	return c.Load()
}

func (c *commitFeed) announce(term, index uint64) {
	next := &commit{term, index, make(chan struct{})}
	for previous := c.last(); previous.index < index; previous = c.Load() { // a later batch may have been faster
		if c.CompareAndSwap(previous, next) {
			close(previous.superseded)
		}
	}
}

// raiseCommitIndex raises a request's commit index to this commit, but not beyond the request's entries. It leaves a request of
// another term alone, because that may be about other entries.
func (c *commit) raiseCommitIndex(r *raft.AppendEntriesRequest) {
	if r.Term == c.term {
		r.LeaderCommitIndex = max(r.LeaderCommitIndex, min(c.index, r.PrevLogEntry+uint64(len(r.Entries))))
	}
}

// sendCommits announces the commits after c to the follower, until the pipeline ends. A slow follower does not delay the others.
// It sends p.next, the request without entries that continues the last one sent, under p.sendLock. So the follower learns only of
// commits among the entries that it has been sent.
func (p *pipeline) sendCommits(c *commit) {
	for {
		select {
		case <-c.superseded:
		case <-p.closed:
			return
		}

		p.sendLock <- struct{}{}
		c = p.transport.commits.last()
		r := p.next
		c.raiseCommitIndex(&r)

		if r.LeaderCommitIndex > p.next.LeaderCommitIndex {
			p.send(&r, new(raft.AppendEntriesResponse))
		}

		<-p.sendLock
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

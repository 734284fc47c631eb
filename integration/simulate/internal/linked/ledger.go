package linked

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has the log of ledger 0 and its leader. It stands for package cluster/consensus.

// ledger is the log of ledger 0.
type ledger struct {
	entries model.Log[entry]
	first   uint64        // the position before that of the first entry
	seed    []byte        // the snapshot at first; nil unless the cluster was restored
	heldAt  atomic.Uint64 // a backup keeps the silos from going beyond this position; 0 without one

	committing sync.Mutex // comes before Cluster.mu
	reference  *commit.Ledger
}

// entry is a committed entry, with the result and the hash that each replica must reach.
type entry struct {
	bytes, result []byte
	hash          uint64
}

func (l *ledger) end() uint64 { return l.first + l.entries.End() }

// snapshot returns the state at the end of the log.
func (c *Cluster) snapshot() []byte {
	c.ledger.committing.Lock()
	defer c.ledger.committing.Unlock()

	snapshot := c.ledger.reference.Snapshot()
	defer snapshot.Release()

	var encoded bytes.Buffer
	err := snapshot.Write(&encoded)
	if err != nil {
		c.n.Fail("silos", "%s cannot write a snapshot: %v", c.ID, err)
	}

	return encoded.Bytes()
}

// commit appends an entry, unless the term of its leader is over. It returns the position, or 0.
func (c *Cluster) commit(p *Process, term *term, proposed []byte) (pos uint64, result []byte) {
	l := &c.ledger
	l.committing.Lock()
	defer l.committing.Unlock()

	if c.Leader() != p || p.term.Load() != term || !p.reachesCluster() {
		return 0, nil
	}

	var unapplied [][]byte
	for _, e := range l.entries.All()[p.Ledger.Pos()-l.first:] {
		unapplied = append(unapplied, e.bytes)
	}

	pos = l.end() + 1
	amended := p.Amend(unapplied, slices.Clone(proposed))
	result = slices.Clone(l.reference.Apply(pos, amended))
	c.noteEntry(pos, amended, result)

	var deltas []commit.Delta
	l.reference.Drain(func(d commit.Delta) { deltas = append(deltas, d) })
	if c.n.Committed != nil {
		c.n.Committed(c, deltas)
	}

	l.entries.Add(entry{amended, result, l.reference.Hash()})

	return pos, result
}

// term is the time in which a process believes that it leads.
type term struct {
	after uint64 // the end of the log at the election
}

// Leader returns the process whose entries commit, or nil.
func (c *Cluster) Leader() *Process {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.leader
}

// LedSince returns when the last leader was elected.
func (c *Cluster) LedSince() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.ledSince
}

// Depose replaces the leader. The old one may go on believing that it leads for a moment, and may be elected again.
func (c *Cluster) Depose() { c.depose(c.Leader()) }

// depose begins an election, if a process leads.
func (c *Cluster) depose(p *Process) {
	c.ledger.committing.Lock()
	defer c.ledger.committing.Unlock()

	if p == nil || c.Leader() != p {
		return
	}

	c.mu.Lock()
	c.leader = nil
	c.mu.Unlock()
	c.n.Note("* %v is deposed", p.Run)

	old := p.term.Load()
	endOldTerm := c.beginFault() // Until then, the cluster may have two leaders.
	time.AfterFunc(model.UpTo(model.Pick(0, 1500*time.Millisecond)), func() {
		p.term.CompareAndSwap(old, nil)
		p.progress.Raise()
		endOldTerm()
	})

	endFault := c.beginFault()
	go func() {
		defer endFault()

		time.Sleep(model.UpTo(model.Pick(10*time.Millisecond, time.Second)))
		c.elect()
	}()
}

// elect makes any process the leader that reaches the cluster. It may be far behind in applying the log.
func (c *Cluster) elect() {
	for c.Alive() && !c.tryElection() {
		time.Sleep(20 * time.Millisecond)
	}

	c.changed.Raise()
}

func (c *Cluster) tryElection() bool {
	c.ledger.committing.Lock()
	defer c.ledger.committing.Unlock()

	// A process that still believes that it leads must learn of its defeat first.
	candidates := slices.DeleteFunc(c.running(), func(p *Process) bool { return !p.reachesCluster() || p.term.Load() != nil })
	if len(candidates) == 0 {
		return false
	}

	p := model.Pick(candidates...)
	p.term.Store(&term{after: c.ledger.end()})
	c.n.Note("* %v is elected at %d, and has applied %d", p.Run, c.ledger.end(), p.Applied())

	c.mu.Lock()
	defer c.mu.Unlock()
	c.leader = p
	c.ledSince = time.Now()

	return true
}

// replica is the partial.Log of a process.
type replica struct{ *Process }

// IsLeader implements partial.Log.
func (r replica) IsLeader() bool {
	term := r.term.Load()

	return term != nil && r.Runs() && r.Applied() >= term.after
}

// Leader implements partial.Log.
func (r replica) Leader() (consensus.Server, bool) {
	leader := r.Cluster.Leader()
	if leader == nil || !r.reachesCluster() {
		return consensus.Server{}, false
	}

	return consensus.Server{ID: string(leader.ID)}, true
}

// WaitApplied implements partial.Log.
func (r replica) WaitApplied(ctx context.Context, pos uint64) error {
	if !r.await(ctx, func() bool { return r.Applied() >= pos }) {
		return errors.Join(consensus.ErrClosed, ctx.Err())
	}

	return nil
}

// Barrier implements partial.Log.
func (r replica) Barrier(ctx context.Context) error {
	backoff.Sleep(ctx, r.latency())
	if r.Cluster.Leader() != r.Process || !r.reachesCluster() {
		return consensus.ErrNotLeader
	}

	return r.WaitApplied(ctx, r.Cluster.ledger.end())
}

// Append implements partial.Log. The entry may commit after ctx has ended.
func (r replica) Append(ctx context.Context, proposed []byte) ([]byte, error) {
	term := r.term.Load()
	if !r.IsLeader() || ctx.Err() != nil {
		return nil, consensus.ErrNotLeader
	}

	backoff.Sleep(r.life, r.latency())
	pos, result := r.Cluster.commit(r.Process, term, proposed)

	isApplied := func() bool { return pos > 0 && r.Applied() >= pos }
	r.await(ctx, func() bool { return isApplied() || r.term.Load() != term })
	if !isApplied() || !r.Runs() {
		return nil, consensus.ErrInDoubt
	}

	return result, nil
}

// leaderTime is how long a request waits for a leader, before its caller asks again.
const leaderTime = 500 * time.Millisecond

// AskLeader implements partial.Log.
func (r replica) AskLeader(ctx context.Context, request *link.LeaderRequest) *link.LeaderReply {
	if r.IsLeader() {
		return r.Lead(ctx, request)
	}

	backoff.Sleep(ctx, r.latency())
	leader := r.Cluster.Leader()
	if leader == nil || !reaches(r.Process, leader) {
		backoff.Sleep(ctx, model.UpTo(leaderTime))
		return &link.LeaderReply{Status: link.LeaderElsewhere, Detail: "no leader is in reach"}
	}

	reply := leader.Lead(ctx, request)
	backoff.Sleep(ctx, leader.latency())

	switch {
	case reaches(leader, r.Process):
		return reply
	case request.Op == link.OpPropose:
		return &link.LeaderReply{Status: link.LeaderInDoubt, Detail: "the connection is lost"}
	default:
		return &link.LeaderReply{Status: link.LeaderElsewhere, Detail: "the connection is lost"}
	}
}

package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// This file tracks the current leader. Raft's state alone is not enough, because a new leader may not yet have applied what its
// predecessors committed. So after each election that this replica wins, the goroutine watchLeadership starts establishLeadership,
// which commits an empty batch. Only then is the leader established, and checkProposable lets entries through. publishLeadership
// publishes each change to the callers of Leadership.

// Leader returns the leader, as far as this replica knows.
func (g *Group) Leader() (Server, bool) {
	s := g.knownLeader()
	return s, s != (Server{})
}

// IsLeader reports whether this replica is the leader and has applied everything that was committed before its term. The replica
// may already have been replaced without knowing it, so do not base a decision on the result unless a ReadIndex or a committed
// entry confirms it.
func (g *Group) IsLeader() bool { return g.checkProposable() == nil }

// Leadership returns the current state, and a channel that is closed when the state changes. A closed group has no leader.
func (g *Group) Leadership() (Leadership, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state, g.changed
}

// AwaitLeader waits until a leader is known. If this replica is the leader, it waits until its leadership is established (see IsLeader).
func (g *Group) AwaitLeader(ctx context.Context) (Leadership, error) {
	for {
		state, changed := g.Leadership()
		if state.Leader != (Server{}) && (state.Self || state.Leader.ID != g.cfg.Self.ID) {
			return state, nil
		}
		if g.memberTracker.status() == Removed {
			return state, g.removedError()
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return state, fmt.Errorf("no leader of the consensus group is known: %w", ctx.Err())
		case <-g.closed:
			return state, ErrClosed
		}
	}
}

// knownLeader returns the leader with the address that the leader itself advertises, so a leader that has moved is returned with
// its current address.
func (g *Group) knownLeader() Server {
	addr, id := g.raft.LeaderWithID()
	switch {
	case id == "" || g.memberTracker.status() == Removed || g.fsmAdapter.failure() != nil:
		return Server{}
	case string(id) == g.cfg.Self.ID:
		return g.cfg.Self
	}

	return Server{ID: string(id), Addr: addressOf(id, addr)}
}

func (g *Group) removedError() error {
	return &StoreRemoved{StoreID: g.cfg.Self.ID, ClusterID: g.cfg.ClusterID}
}

// checkProposable returns nil on a leader that has applied its first batch of the current term. Before that, its state may lack
// entries that its predecessor committed. It compares terms instead of using a flag, because a replica that lost leadership and
// regained it unnoticed must establish it again.
func (g *Group) checkProposable() error {
	switch {
	case g.storage.disk != nil && g.storage.disk.failure() != nil:
		return &NotLeader{} // the other replicas will elect a leader
	case g.fsmAdapter.failure() != nil:
		return g.fsmAdapter.failure()
	case g.memberTracker.status() == Removed:
		return g.removedError()
	case g.raft.State() != raft.Leader:
		return &NotLeader{Leader: g.leaderOtherThanSelf()}
	case g.establishedTerm.Load() != g.raft.CurrentTerm():
		return errNotEstablished
	}

	return nil
}

// leaderOtherThanSelf is the leader to redirect a caller to. Raft may still name this replica for a moment after it has
// stepped down. Then the result is the zero Server.
func (g *Group) leaderOtherThanSelf() Server {
	if s := g.knownLeader(); s.ID != g.cfg.Self.ID {
		return s
	}
	return Server{}
}

func isLeaderObservation(o *raft.Observation) bool {
	_, ok := o.Data.(raft.LeaderObservation)
	return ok
}

// watchLeadership follows raft's events until the group closes. leaderCh signals that this replica has won or lost leadership,
// and observations signals that it has learned of another leader. After each event, watchLeadership publishes the state and makes
// the queue re-examine its waiting entries. It must not block, because raft waits for it at every change of leadership.
func (g *Group) watchLeadership(leaderCh <-chan bool, observations <-chan raft.Observation) {
	defer g.tasks.Done()

	previous, membersChanged := g.memberTracker.members()
	for {
		select {
		case <-membersChanged:
			var current Members
			current, membersChanged = g.memberTracker.members()
			for _, m := range previous.List {
				if _, stillMember := current.Find(m.ID); !stillMember { // forget the former member, and wake the calls that wait for it
					g.transport.recordContact(raft.ServerID(m.ID), contact{})
				}
			}

			previous = current
		case isLeader := <-leaderCh:
			if isLeader {
				g.tasks.Add(1)
				go g.establishLeadership()
			}
		case <-observations:
		case <-g.closed:
			// Raft does not wait for this goroutine while it shuts down: it stops sending on leaderCh.
			return
		}

		g.publishLeadership()
		g.queue.wakeUp()
	}
}

// establishLeadership begins a leader's term with an empty batch. When it has been applied, so has
// everything that was committed before.
func (g *Group) establishLeadership() {
	defer g.tasks.Done()

	for g.raft.State() == raft.Leader && !g.isClosed() {
		future := g.apply([]byte{batchVersion}, enqueueTimeout) // a batch without entries
		if future.Error() == nil {
			if out, ok := future.Response().(batchOutcome); ok {
				g.recordEstablishedTerm(out.term)
			}
			break
		}

		// The disk has failed, or raft is busy. Raft either steps down or recovers, so retry after a short delay.
		select {
		case <-time.After(20 * time.Millisecond):
		case <-g.closed:
			return
		}
	}

	g.publishLeadership()
	g.queue.wakeUp()
}

// recordEstablishedTerm records that the first batch of a term is applied. It keeps the greater term, because a replica that
// replays a long log may apply the first batches of two terms together, and be notified of the older one last.
func (g *Group) recordEstablishedTerm(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.establishedTerm.Store(max(term, g.establishedTerm.Load()))
}

// publishLeadership publishes the current leader. It reads the state under the lock. Otherwise an older reading could overwrite a
// newer one, and a leader would never learn that it is the leader.
func (g *Group) publishLeadership() {
	g.mu.Lock()
	defer g.mu.Unlock()

	current := Leadership{Leader: g.knownLeader(), Self: g.IsLeader(), Term: g.raft.CurrentTerm()}
	if g.isClosed() {
		current.Leader = Server{}
		current.Self = false
	}

	if current == g.state {
		return
	}

	g.state = current
	close(g.changed)
	g.changed = make(chan struct{})
}

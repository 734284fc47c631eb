package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// This file tracks who leads. Raft's state alone is not enough: a new leader may not yet have applied what its predecessors
// committed. So the goroutine watch starts confirm after each election that this replica wins, and confirm commits an empty
// batch. Only then is the leader confirmed, and proposable lets entries through. refresh publishes each change to the
// callers of Leadership.

// Leader returns who leads as far as this replica knows.
func (g *Group) Leader() (Server, bool) {
	s := g.knownLeader()
	return s, s != (Server{})
}

// IsLeader says that this replica leads and that everything committed before
// its term has been applied here. It may have been replaced already without
// having heard of it: decide nothing by it that a ReadIndex or an entry does
// not confirm.
func (g *Group) IsLeader() bool { return g.proposable() == nil }

// Leadership returns the state of now and a channel that is closed when it has
// been replaced. On a closed group there is no leader.
func (g *Group) Leadership() (Leadership, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.state, g.changed
}

// AwaitLeader returns when a leader is known, this replica only once it is
// confirmed.
func (g *Group) AwaitLeader(ctx context.Context) (Leadership, error) {
	for {
		state, changed := g.Leadership()
		if state.Leader != (Server{}) && (state.Self || state.Leader.ID != g.cfg.Self.ID) {
			return state, nil
		}
		if g.roster.standing() == Removed {
			return state, g.removed()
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

// knownLeader names the leader by the address that it gives itself, so that one
// that moved is named by its address of now.
func (g *Group) knownLeader() Server {
	addr, id := g.raft.LeaderWithID()
	switch {
	case id == "" || g.roster.standing() == Removed || g.machine.failure() != nil:
		return Server{}
	case string(id) == g.cfg.Self.ID:
		return g.cfg.Self
	}

	return Server{ID: string(id), Addr: addressOf(id, addr)}
}

func (g *Group) removed() error {
	return &StoreRemoved{StoreID: g.cfg.Self.ID, ClusterID: g.cfg.ClusterID}
}

// proposable is nil on a leader whose first batch of this term is applied:
// before that its state may lack what its predecessor committed. The term is
// compared, not a flag: a replica that lost leadership and won it again before
// anybody looked must confirm anew.
func (g *Group) proposable() error {
	switch {
	case g.storage.disk != nil && g.storage.disk.failure() != nil:
		return &NotLeader{} // the other replicas will elect a leader
	case g.machine.failure() != nil:
		return g.machine.failure()
	case g.roster.standing() == Removed:
		return g.removed()
	case g.raft.State() != raft.Leader:
		return &NotLeader{Leader: g.leaderOtherThanSelf()}
	case g.confirmed.Load() != g.raft.CurrentTerm():
		return errUnconfirmed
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

func observed(o *raft.Observation) bool {
	_, ok := o.Data.(raft.LeaderObservation)
	return ok
}

// watch follows raft until the group closes. leading says that this replica has won or lost the lead, and seen that it knows
// another leader. After each event, watch publishes the state and has the queue look again at its waiting entries. It must
// not block: raft waits for it at every change of leadership.
func (g *Group) watch(leading <-chan bool, seen <-chan raft.Observation) {
	defer g.tasks.Done()

	was, members := g.roster.members()
	for {
		select {
		case <-members:
			var now Members
			now, members = g.roster.members()
			for _, m := range was.List {
				if _, stays := now.Find(m.ID); !stays { // forget the former member, and wake the calls that wait for it
					g.net.answered(raft.ServerID(m.ID), contact{})
				}
			}

			was = now
		case lead := <-leading:
			if lead {
				g.tasks.Add(1)
				go g.confirm()
			}
		case <-seen:
		case <-g.closed:
			// Raft must not wait for us while it shuts down; it gives up its
			// channel when it does.
			return
		}

		g.refresh()
		g.queue.poke()
	}
}

// confirm begins a leader's term with an empty batch. When it has been applied, so has
// everything that was committed before.
func (g *Group) confirm() {
	defer g.tasks.Done()

	for g.raft.State() == raft.Leader && !g.isClosed() {
		future := g.apply([]byte{batchVersion}, enqueueTimeout) // a batch without entries
		if future.Error() == nil {
			if out, ok := future.Response().(outcome); ok {
				g.confirmTerm(out.term)
			}
			break
		}

		// The disk has failed, or raft is busy: it steps down or goes on, and either takes a moment.
		select {
		case <-time.After(20 * time.Millisecond):
		case <-g.closed:
			return
		}
	}

	g.refresh()
	g.queue.poke()
}

// confirmTerm notes that the first batch of a term is applied. It keeps the greater term: a replica that replays a long log
// may apply the first batches of two terms together, and hear of the older one last.
func (g *Group) confirmTerm(term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.confirmed.Store(max(term, g.confirmed.Load()))
}

// refresh publishes who leads. It looks under the lock: otherwise an earlier look could replace a later one, and a leader
// would never learn that it leads.
func (g *Group) refresh() {
	g.mu.Lock()
	defer g.mu.Unlock()

	now := Leadership{Leader: g.knownLeader(), Self: g.IsLeader(), Term: g.raft.CurrentTerm()}
	if g.isClosed() {
		now.Leader = Server{}
		now.Self = false
	}

	if now == g.state {
		return
	}

	g.state = now
	close(g.changed)
	g.changed = make(chan struct{})
}

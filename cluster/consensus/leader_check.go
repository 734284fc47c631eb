package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file is the fast path of ReadIndex. An idle leader confirms that it still leads without writing an entry: a majority
// answers a heartbeat of its term (Ongaro's dissertation, section 6.4). The heartbeats must be sent after the call. Raft's
// VerifyLeader is not used, because it also counts answers to earlier ones. So callers share the next round of heartbeats,
// never the running one. If the round fails, ReadIndex falls back to a batch.

// leaderChecks has the rounds of heartbeats that confirm a leader. One goroutine, runCheckRounds, runs them one at a time.
type leaderChecks struct {
	mu      sync.Mutex
	next    *checkRound // has not begun; callers join it
	running bool
	busy    map[raft.ServerID]bool // voters that have not answered an earlier round
}

type checkRound struct {
	done chan struct{}
	term uint64 // that a majority has confirmed; 0: none
}

// confirmIdle returns the applied position, if no entry is on its way and a majority confirms that this replica leads.
// g.confirmed is the last term in which this replica was a confirmed leader. The round must confirm the term that was read
// at the start. QuestionTime bounds a round; 0 turns this path off.
func (g *Group) confirmIdle(ctx context.Context) (position uint64, ok bool) {
	// In this order: if this term's leader has nothing in flight now, it has applied all that was committed.
	term := g.confirmed.Load()
	if tuning.Get().QuestionTime == 0 || g.isClosed() || g.proposable() != nil || !g.queue.empty() {
		return 0, false
	}

	q := &g.leaderChecks
	q.mu.Lock()
	if q.running && g.net.distant.Load() { // the next round would begin up to a round trip later, and a batch leaves now
		q.mu.Unlock()
		return 0, false
	}

	if q.next == nil {
		q.next = &checkRound{done: make(chan struct{})}
	}

	r := q.next
	if !q.running {
		q.running = true
		go g.runCheckRounds()
	}
	q.mu.Unlock()

	select {
	case <-r.done:
		return g.AppliedIndex(), r.term != 0 && r.term == term
	case <-ctx.Done():
		return 0, false
	}
}

// runCheckRounds runs one round after another, until no caller waits for the next.
func (g *Group) runCheckRounds() {
	q := &g.leaderChecks
	for {
		q.mu.Lock()
		r := q.next
		q.next = nil
		q.running = r != nil
		q.mu.Unlock()

		if r == nil {
			return
		}

		if term := g.confirmed.Load(); g.proposable() == nil && g.majorityFollows(term) {
			r.term = term
		}

		close(r.done)
	}
}

// majorityFollows asks the voters whether they are still in a term.
func (g *Group) majorityFollows(term uint64) bool {
	configuration := g.raft.GetConfiguration()
	if configuration.Error() != nil {
		return false
	}

	servers := configuration.Configuration().Servers
	answers := make(chan bool, len(servers)) // one for each: nobody waits to send
	voters := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters++
			go func() { answers <- g.follows(s, term) }() // ends with the transport's timeout
		}
	}

	limit := tuning.Get().QuestionTime
	if g.net.distant.Load() {
		limit *= distantCheckFactor
	}

	late := time.NewTimer(limit)
	defer late.Stop()

	for yes, heard := 0, 0; heard < voters; heard++ {
		select {
		case follows := <-answers:
			if follows {
				yes++
			}
		case <-late.C:
			return false
		}

		if yes > voters/2 {
			return true
		}
	}

	return false
}

// follows asks one voter whether it is still in the term. A voter that owes an earlier answer is not asked, and counts as
// no.
func (g *Group) follows(s raft.Server, term uint64) bool {
	self := raft.ServerID(g.cfg.Self.ID)
	if s.ID == self {
		return g.raft.CurrentTerm() == term
	}

	q := &g.leaderChecks
	q.mu.Lock()
	owes := q.busy[s.ID]
	if q.busy == nil {
		q.busy = map[raft.ServerID]bool{}
	}
	q.busy[s.ID] = true
	q.mu.Unlock()

	if owes {
		return false
	}

	answer, err := g.beat(s.ID, s.Address, term)
	q.mu.Lock()
	delete(q.busy, s.ID)
	q.mu.Unlock()

	return err == nil && answer.Success && answer.Term == term
}

// beat sends a heartbeat now. This replica must have been elected in the term.
func (g *Group) beat(to raft.ServerID, at raft.ServerAddress, term uint64) (answer raft.AppendEntriesResponse, err error) {
	err = g.net.heartbeat(to, at, &raft.AppendEntriesRequest{RPCHeader: g.header(), Term: term}, &answer)
	return answer, err
}

// header names this replica in a request.
func (g *Group) header() raft.RPCHeader {
	self := raft.ServerID(g.cfg.Self.ID)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: g.net.EncodePeer(self, g.net.LocalAddr())}
}

// empty says that no entry waits or is in flight.
func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) == 0 && len(q.inFlight) == 0
}

package consensus

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file is the fast path of ReadIndex. An idle leader confirms that it is still the leader without writing an entry: a
// majority answers a heartbeat of its term (Ongaro's dissertation, section 6.4). The heartbeats must be sent after the call.
// Raft's VerifyLeader is not used, because it also counts responses to earlier heartbeats. So callers share the next round of
// heartbeats, never the running one. If the round fails, ReadIndex falls back to a batch.

// leaderChecks holds the heartbeat rounds that confirm leadership. One goroutine, runCheckRounds, runs them one at a time.
type leaderChecks struct {
	mu         sync.Mutex
	next       *checkRound // the round that has not begun yet, which callers join
	running    bool
	unanswered map[raft.ServerID]bool // voters that have not answered an earlier round
}

type checkRound struct {
	done chan struct{}
	term uint64 // the term that a majority has confirmed, or 0
}

// confirmIdle returns the applied position, if no entry is waiting or in flight and a majority confirms that this replica is the
// leader. g.establishedTerm is the last term in which this replica, as the leader, applied the term's first batch of entries. The
// round must confirm the term that was read at the start. tuning.Values.QuestionTime bounds a round; 0 disables this path.
func (g *Group) confirmIdle(ctx context.Context) (position uint64, ok bool) {
	// The order of these reads matters: if this term's leader has nothing in flight now, it has applied all that was committed.
	term := g.establishedTerm.Load()
	if tuning.Get().QuestionTime == 0 || g.isClosed() || g.checkProposable() != nil || !g.queue.isEmpty() {
		return 0, false
	}

	checks := &g.leaderChecks
	checks.mu.Lock()

	// With distant (high-latency) followers, the next round would begin up to a round trip later, whereas a batch is sent now.
	if checks.running && g.transport.distant.Load() {
		checks.mu.Unlock()
		return 0, false
	}

	if checks.next == nil {
		checks.next = &checkRound{done: make(chan struct{})}
	}

	round := checks.next
	if !checks.running {
		checks.running = true
		go g.runCheckRounds()
	}
	checks.mu.Unlock()

	select {
	case <-round.done:
		return g.AppliedIndex(), round.term != 0 && round.term == term
	case <-ctx.Done():
		return 0, false
	}
}

// runCheckRounds runs one round after another, until no caller waits for the next.
func (g *Group) runCheckRounds() {
	checks := &g.leaderChecks
	for {
		checks.mu.Lock()
		round := checks.next
		checks.next = nil
		checks.running = round != nil
		checks.mu.Unlock()

		if round == nil {
			return
		}

		if term := g.establishedTerm.Load(); g.checkProposable() == nil && g.majorityConfirms(term) {
			round.term = term
		}

		close(round.done)
	}
}

// majorityConfirms reports whether a majority of the voters confirms that they are still in term.
func (g *Group) majorityConfirms(term uint64) bool {
	configuration := g.raft.GetConfiguration()
	if configuration.Error() != nil {
		return false
	}

	servers := configuration.Configuration().Servers
	answers := make(chan bool, len(servers)) // buffered so that no sender blocks
	voters := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters++
			go func() { answers <- g.confirmsTerm(s, term) }() // ends with the transport's timeout
		}
	}

	limit := tuning.Get().QuestionTime
	if g.transport.distant.Load() {
		limit *= distantCheckFactor
	}

	timeout := time.NewTimer(limit)
	defer timeout.Stop()

	for confirmations, responses := 0, 0; responses < voters; responses++ {
		select {
		case confirmed := <-answers:
			if confirmed {
				confirmations++
			}
		case <-timeout.C:
			return false
		}

		if confirmations > voters/2 {
			return true
		}
	}

	return false
}

// confirmsTerm asks one voter whether it is still in term. A voter that has not answered an earlier round is not asked, and
// counts as not confirming.
func (g *Group) confirmsTerm(s raft.Server, term uint64) bool {
	self := raft.ServerID(g.cfg.Self.ID)
	if s.ID == self {
		return g.raft.CurrentTerm() == term
	}

	checks := &g.leaderChecks
	checks.mu.Lock()
	outstanding := checks.unanswered[s.ID]
	if checks.unanswered == nil {
		checks.unanswered = map[raft.ServerID]bool{}
	}
	checks.unanswered[s.ID] = true
	checks.mu.Unlock()

	if outstanding {
		return false
	}

	answer, err := g.sendHeartbeat(s.ID, s.Address, term)
	checks.mu.Lock()
	delete(checks.unanswered, s.ID)
	checks.mu.Unlock()

	return err == nil && answer.Success && answer.Term == term
}

// sendHeartbeat sends a heartbeat now. This replica must have been elected in the term.
func (g *Group) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, term uint64) (answer raft.AppendEntriesResponse, err error) {
	err = g.transport.heartbeat(id, addr, &raft.AppendEntriesRequest{RPCHeader: g.header(), Term: term}, &answer)
	return answer, err
}

// header returns the RPC header that identifies this replica.
func (g *Group) header() raft.RPCHeader {
	self := raft.ServerID(g.cfg.Self.ID)
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self), Addr: g.transport.EncodePeer(self, g.transport.LocalAddr())}
}

// isEmpty reports whether no entry is waiting or in flight.
func (q *queue) isEmpty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) == 0 && len(q.inFlight) == 0
}

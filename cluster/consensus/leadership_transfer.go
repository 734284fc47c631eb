package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/idle"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file implements leadership transfer (Ongaro's dissertation, section 3.10). The leader keeps new entries waiting in its
// queue, waits until a voter has its whole log, and tells that voter to start an election. Raft's own transfer is not used: once
// two of those have failed, a leader can reject all entries until it restarts (hashicorp/raft issue 696).

var errNoSuccessor = errors.New("no other voter can become the leader")

// StepDown transfers leadership to another replica, before a planned shutdown. It returns nil as soon as this replica is no
// longer the leader. Entries wait in the meantime: up to Config.Election for a voter to catch up, and as long again for its
// election.
func (g *Group) StepDown() error {
	return g.transferLeadership(func(raft.ServerID) bool { return true })
}

// HandTo is like StepDown, but transfers leadership to the given voter.
func (g *Group) HandTo(s Server) error {
	return g.transferLeadership(func(id raft.ServerID) bool { return string(id) == s.ID })
}

// transferLeadership transfers leadership to the first eligible voter that confirms that it has the whole log. It holds
// Group.changeLock, so the members do not change in the meantime.
func (g *Group) transferLeadership(eligible func(raft.ServerID) bool) error {
	term := g.raft.CurrentTerm()
	if !g.isLeaderInTerm(term) {
		return nil
	}

	g.cfg.Lull.Stir(idle.AfterChange) // in tests, keeps the clock from skipping idle time for a while
	ctx, cancel := context.WithTimeout(context.Background(), g.cfg.Election)
	defer cancel()

	select {
	case g.changeLock <- struct{}{}:
		defer func() { <-g.changeLock }()
	case <-ctx.Done():
		return errors.New("a change of the members is under way")
	}

	voters := slices.DeleteFunc(slices.Clone(g.raft.GetConfiguration().Configuration().Servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter || string(s.ID) == g.cfg.Self.ID || !eligible(s.ID)
	})
	if len(voters) == 0 {
		return errNoSuccessor
	}

	// No new batch is submitted until this function returns, so the log stops growing.
	defer g.queue.pause()()

	g.drain(ctx)

	ready := make(chan raft.Server, len(voters)) // buffered so that no sender blocks
	for _, s := range voters {
		go func() { // ends with the transport's timeout
			if g.awaitCatchUp(ctx, s, term) {
				ready <- s
			} else {
				cancel() // leadership was lost, or the timeout expired
			}
		}()
	}

	select {
	case s := <-ready:
		cancel()
		faults.Pause("raft/successor-caught-up") // the simulator may inject a delay here
		return g.yieldTo(s, term)
	case <-g.closed:
		return ErrClosed
	case <-ctx.Done():
	}

	if !g.isLeaderInTerm(term) {
		return nil
	}

	return fmt.Errorf("%w: none has confirmed the whole log within %v", errNoSuccessor, g.cfg.Election)
}

// isLeaderInTerm reports whether this replica is the leader in term, which the caller read earlier. Raft increases its term only while
// it is not the leader.
func (g *Group) isLeaderInTerm(term uint64) bool {
	return g.raft.State() == raft.Leader && g.raft.CurrentTerm() == term
}

// drain waits up to half of Config.Election for the batches in flight to be answered. Otherwise they would end in doubt.
func (g *Group) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Election/2)
	defer cancel()
	for g.queue.hasInFlight() && backoff.Sleep(ctx, pollInterval) {
	}
}

// awaitCatchUp polls a voter until it has the whole log, and reports whether it does. A heartbeat response gives only the length
// of the voter's log, so hasEntry then checks that the last entry is this leader's.
func (g *Group) awaitCatchUp(ctx context.Context, s raft.Server, term uint64) bool {
	for g.isLeaderInTerm(term) {
		answer, err := g.sendHeartbeat(s.ID, s.Address, term)
		if err == nil && answer.LastLog == g.raft.LastIndex() && g.hasEntry(s, entryID{answer.LastLog, term}) {
			return true
		}
		if !backoff.Sleep(ctx, pollInterval) {
			break
		}
	}

	return false
}

// hasEntry asks a voter whether it has the given entry of the current term. The voter's main loop responds, so success also shows
// that the voter is not busy replaying its log.
func (g *Group) hasEntry(s raft.Server, entry entryID) bool {
	request := raft.AppendEntriesRequest{RPCHeader: g.header(), Term: entry.term, PrevLogEntry: entry.index, PrevLogTerm: entry.term}
	var answer raft.AppendEntriesResponse
	return g.transport.NetworkTransport.AppendEntries(s.ID, peerName(s.ID, s.Address), &request, &answer) == nil && answer.Success
}

// yieldTo tells successor to start an election, and waits for the end of this replica's term.
func (g *Group) yieldTo(successor raft.Server, term uint64) error {
	timeout := time.NewTimer(g.cfg.Election)
	defer timeout.Stop()

	sent := make(chan error, 1) // buffered, because the receiver may have returned
	if g.isLeaderInTerm(term) {
		go func() { sent <- g.sendTimeoutNow(successor.ID, successor.Address) }() // ends with the transport's timeout
	}

	for {
		_, changed := g.Leadership()
		if !g.isLeaderInTerm(term) {
			return nil
		}

		select {
		case <-changed:
		case err := <-sent:
			if err != nil {
				return fmt.Errorf("telling store %s to start an election: %w", successor.ID, err)
			}
		case <-timeout.C:
			return fmt.Errorf("store %s has not started an election within %v", successor.ID, g.cfg.Election)
		}
	}
}

// sendTimeoutNow tells a voter to start an election at once. The other voters take part even though they know a leader.
func (g *Group) sendTimeoutNow(id raft.ServerID, addr raft.ServerAddress) error {
	request := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	return g.transport.TimeoutNow(id, addr, &request, &raft.TimeoutNowResponse{})
}

// pause keeps entries waiting until resume is called. Only one caller may pause the queue at a time.
func (q *queue) pause() (resume func()) {
	set := func(paused bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.paused = paused
		q.wakeUp()
	}

	set(true)
	return func() { set(false) }
}

// hasInFlight reports whether a batch is in flight.
func (q *queue) hasInFlight() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.inFlight) > 0
}

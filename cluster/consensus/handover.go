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

// A leader hands over by itself (Ongaro's dissertation, section 3.10): it holds entries back, waits until a voter has its
// whole log, and tells that voter to stand for election. Raft's own transfer is not used. Once two of those have failed, a
// leader can refuse all entries until it restarts (hashicorp/raft issue 696).

var errNoSuccessor = errors.New("no other voter can take the lead")

// StepDown hands leadership to another replica, for a stop that is planned. It returns nil as soon as this replica no
// longer leads. Entries wait meanwhile: up to Config.Election for a voter to catch up, and as
// long again for its election.
func (g *Group) StepDown() error { return g.handOver(func(raft.ServerID) bool { return true }) }

// HandTo is StepDown in favour of one voter.
func (g *Group) HandTo(s Server) error {
	return g.handOver(func(id raft.ServerID) bool { return string(id) == s.ID })
}

// handOver gives the lead to the first eligible voter that confirms the whole log. It holds Group.changing, so the members
// do not change meanwhile.
func (g *Group) handOver(eligible func(raft.ServerID) bool) error {
	term := g.raft.CurrentTerm()
	if !g.leadsIn(term) {
		return nil
	}

	g.cfg.Lull.Stir(idle.AfterChange)
	ctx, cancel := context.WithTimeout(context.Background(), g.cfg.Election)
	defer cancel()

	select {
	case g.changing <- struct{}{}:
		defer func() { <-g.changing }()
	case <-ctx.Done():
		return errors.New("a change of the members is under way")
	}

	voters := slices.DeleteFunc(slices.Clone(g.raft.GetConfiguration().Configuration().Servers), func(s raft.Server) bool {
		return s.Suffrage != raft.Voter || string(s.ID) == g.cfg.Self.ID || !eligible(s.ID)
	})
	if len(voters) == 0 {
		return errNoSuccessor
	}

	// No new batch leaves until this function returns, so the log stops growing.
	defer g.queue.hold()()

	g.drain(ctx)

	ready := make(chan raft.Server, len(voters)) // one for each: nobody waits to send
	for _, s := range voters {
		go func() { // ends with the transport's timeout
			if g.catchesUp(ctx, s, term) {
				ready <- s
			} else {
				cancel() // the lead is lost, or the time is over
			}
		}()
	}

	select {
	case s := <-ready:
		cancel()
		faults.Pause("raft/successor-caught-up")
		return g.yield(s, term)
	case <-g.closed:
		return ErrClosed
	case <-ctx.Done():
	}

	if !g.leadsIn(term) {
		return nil
	}

	return fmt.Errorf("%w: none has confirmed the whole log within %v", errNoSuccessor, g.cfg.Election)
}

// leadsIn says whether this replica leads, in a term that was read before. Raft raises its term only while it does not lead.
func (g *Group) leadsIn(term uint64) bool {
	return g.raft.State() == raft.Leader && g.raft.CurrentTerm() == term
}

// drain waits up to half of Config.Election for the batches in flight to be answered. Otherwise they would end in doubt.
func (g *Group) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Election/2)
	defer cancel()
	for g.queue.sending() && backoff.Sleep(ctx, callPause) {
	}
}

// catchesUp asks a voter until it has the whole log. The answer to a heartbeat tells only the length of the voter's log, so
// has then checks that the last entry is this leader's.
func (g *Group) catchesUp(ctx context.Context, s raft.Server, term uint64) bool {
	for g.leadsIn(term) {
		answer, err := g.beat(s.ID, s.Address, term)
		if err == nil && answer.LastLog == g.raft.LastIndex() && g.has(s, entryID{answer.LastLog, term}) {
			return true
		}
		if !backoff.Sleep(ctx, callPause) {
			break
		}
	}

	return false
}

// has asks a voter whether it has an entry of this term. The voter's main loop answers, so success also shows that it is not
// busy with a replay.
func (g *Group) has(s raft.Server, entry entryID) bool {
	request := raft.AppendEntriesRequest{RPCHeader: g.header(), Term: entry.term, PrevLogEntry: entry.index, PrevLogTerm: entry.term}
	var answer raft.AppendEntriesResponse
	return g.net.NetworkTransport.AppendEntries(s.ID, peerAt(s.ID, s.Address), &request, &answer) == nil && answer.Success
}

// yield has a voter stand for election, and waits for the end of this replica's term.
func (g *Group) yield(to raft.Server, term uint64) error {
	late := time.NewTimer(g.cfg.Election)
	defer late.Stop()

	called := make(chan error, 1) // one: nobody may wait for it any more
	if g.leadsIn(term) {
		go func() { called <- g.callToStand(to.ID, to.Address) }() // ends with the transport's timeout
	}

	for {
		_, changed := g.Leadership()
		if !g.leadsIn(term) {
			return nil
		}

		select {
		case <-changed:
		case err := <-called:
			if err != nil {
				return fmt.Errorf("telling store %s to stand for election: %w", to.ID, err)
			}
		case <-late.C:
			return fmt.Errorf("store %s has not stood for election within %v", to.ID, g.cfg.Election)
		}
	}
}

// callToStand has a voter begin an election at once. The others vote in it although they know a leader.
func (g *Group) callToStand(id raft.ServerID, at raft.ServerAddress) error {
	call := raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	return g.net.TimeoutNow(id, at, &call, &raft.TimeoutNowResponse{})
}

// hold keeps entries waiting until release is called. One caller holds at a time.
func (q *queue) hold() (release func()) {
	set := func(held bool) {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.held = held
		q.poke()
	}

	set(true)
	return func() { set(false) }
}

// sending says whether a batch is in flight.
func (q *queue) sending() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.inFlight) > 0
}

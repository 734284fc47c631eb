package consensus

import (
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// When a leader's process dies, its machine closes the connections to the followers, and refuses new ones. So a voter dials
// its leader whenever an accepted connection ends. If the port is refused, the voter counts as leaderless for
// Config.Heartbeat, and asks the other voters whether they do too. If a majority does, the voter with the longest log stands
// for election at once (crashed.go).
//
// A refusal does not prove a death: a firewall may have sent it. So it takes a majority, and it shortens no lease. Voters of
// release 0.5 do not look for refusals. They count as leaderless only after their timeout, but vote in such an election.

// refusalPause is the time between two attempts to dial a leader, or to ask a voter.
const refusalPause = 10 * time.Millisecond

// refusal says that this replica has found the port of a term's leader refused.
type refusal struct {
	term  uint64
	until time.Time // when it stops counting
}

// watchLeaderPort checks the leader's port whenever an accepted connection has ended, until the group closes.
func (g *Group) watchLeaderPort() {
	for {
		select {
		case <-g.net.stream.ended:
		case <-g.closed:
			return
		}

		term := g.raft.CurrentTerm()
		leader, known := g.Leader()
		members, _ := g.roster.members()
		if !known || leader.ID == g.cfg.Self.ID || members.Self != Voter {
			continue
		}

		if g.refusesConnections(leader) {
			g.net.refusal.Store(&refusal{term: term, until: time.Now().Add(g.cfg.Heartbeat)})
			g.standIfLongest(leader, term)
		}
	}
}

// refusesConnections reports whether a server's port is refused. A dying process may still accept a connection and then reset
// it, so other errors are retried for a quarter of Config.Heartbeat.
func (g *Group) refusesConnections(server Server) bool {
	peer := peerAt(raft.ServerID(server.ID), raft.ServerAddress(server.Addr))

	for began := time.Now(); time.Since(began) < g.cfg.Heartbeat/4; {
		conn, err := g.net.stream.Dial(peer, g.cfg.Heartbeat)
		if err == nil {
			_ = conn.Close() // it has carried nothing
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}

		select {
		case <-time.After(refusalPause):
		case <-g.closed:
			return false
		}
	}

	return false
}

// standIfLongest starts an election if a majority has lost the leader of a term, and this replica has the longest log among
// them. The other voters make the same decision, so none has to be told.
func (g *Group) standIfLongest(leader Server, term uint64) {
	self := raft.ServerID(g.cfg.Self.ID)
	voters := g.voters()

	leaderless := g.findLeaderless(without(voters, self, raft.ServerID(leader.ID)), term)
	leaderless = append(leaderless, leaderlessVoter{raft.Server{ID: self}, g.raft.LastIndex()})
	if len(leaderless) <= len(voters)/2 || longestLog(leaderless).ID != self {
		return
	}

	if g.raft.State() != raft.Follower || g.raft.CurrentTerm() != term {
		return // an election has begun
	}

	g.log.Info("a majority finds the leader's port refused: starting an election", "leader", leader.Addr, "term", term)
	unread := make(chan raft.RPCResponse, 1) // one: raft must not wait to answer
	g.net.hand(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: g.header()}, RespChan: unread})
}

// answerRefused grants the question of askLeaderless if this replica has found its leader's port refused. Raft would deny it
// until its own timeout. answerRefused reports whether it has answered the request.
func (t *transport) answerRefused(rpc raft.RPC) bool {
	question, isPreVote := rpc.Command.(*raft.RequestPreVoteRequest)
	if !isPreVote || question.LastLogTerm != leaderlessQuestion {
		return false
	}

	found := t.refusal.Load()
	if found == nil || time.Now().After(found.until) {
		return false
	}
	if question.Term != found.term || t.raft.Load().CurrentTerm() != found.term {
		return false
	}

	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: found.term, Granted: true}, nil)
	return true
}

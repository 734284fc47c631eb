package consensus

import (
	"errors"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// When a leader's process dies, its host closes the connections to the followers, and refuses new ones. So a voter dials its
// leader whenever an accepted connection ends. If the connection is refused, the voter counts as leaderless for one heartbeat
// timeout (Config.Heartbeat), and asks the other voters whether they are leaderless too. If a majority is, the voter with the longest
// log starts an election at once (election_leader_crash.go).
//
// A refused connection does not prove that the leader is dead, because a firewall may have refused it. So a majority is required,
// and no silo's lease is shortened. Voters of release 0.5 do not check for refused connections. They count as leaderless only
// after their timeout, but they vote in such an election.

// probeInterval is the delay between two attempts to dial a leader, or to probe a voter.
const probeInterval = 10 * time.Millisecond

// portRefusal records that the leader of a term refused a connection from this replica.
type portRefusal struct {
	term  uint64
	until time.Time // when the record expires
}

// watchLeaderPort checks the leader's port whenever an accepted connection has ended, until the group closes.
func (g *Group) watchLeaderPort() {
	for {
		select {
		case <-g.transport.stream.connClosed:
		case <-g.closed:
			return
		}

		term := g.raft.CurrentTerm()
		leader, known := g.Leader()
		members, _ := g.memberTracker.members()
		if !known || leader.ID == g.cfg.Self.ID || members.Self != Voter {
			continue
		}

		if g.refusesConnections(leader) {
			g.transport.portRefusal.Store(&portRefusal{term: term, until: time.Now().Add(g.cfg.Heartbeat)})
			g.campaignIfLongest(leader, term)
		}
	}
}

// refusesConnections reports whether a server's port refuses connections. A dying process may still accept a connection and then
// reset it, so other errors are retried for a quarter of Config.Heartbeat.
func (g *Group) refusesConnections(server Server) bool {
	peer := peerName(raft.ServerID(server.ID), raft.ServerAddress(server.Addr))

	for start := time.Now(); time.Since(start) < g.cfg.Heartbeat/4; {
		conn, err := g.transport.stream.Dial(peer, g.cfg.Heartbeat)
		if err == nil {
			_ = conn.Close() // the connection was not used
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}

		select {
		case <-time.After(probeInterval):
		case <-g.closed:
			return false
		}
	}

	return false
}

// campaignIfLongest starts an election if a majority has lost the leader of a term, and this replica has the longest log among
// them. The other voters make the same decision, so none has to be told.
func (g *Group) campaignIfLongest(leader Server, term uint64) {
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
	discarded := make(chan raft.RPCResponse, 1) // buffered, so that raft does not block on its response
	g.transport.deliver(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: g.header()}, RespChan: discarded})
}

// answerLeaderlessProbe grants the pre-vote of probeLeaderless if this replica has found that its leader's port refuses
// connections. Raft would deny the pre-vote until its own timeout. answerLeaderlessProbe reports whether it has answered the
// request.
func (t *transport) answerLeaderlessProbe(rpc raft.RPC) bool {
	probe, isPreVote := rpc.Command.(*raft.RequestPreVoteRequest)
	if !isPreVote || probe.LastLogTerm != leaderlessProbeTerm {
		return false
	}

	refusal := t.portRefusal.Load()
	if refusal == nil || time.Now().After(refusal.until) {
		return false
	}
	if probe.Term != refusal.term || t.raft.Load().CurrentTerm() != refusal.term {
		return false
	}

	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: header, Term: refusal.term, Granted: true}, nil)
	return true
}

package consensus

import (
	"bytes"
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// A leader that crashes may be back before its followers miss it. To spare them the timeout, the restarted replica tells one
// follower to start an election, as in a hand-over. Open starts that if Config.Crashed is set. The replica is not the
// candidate itself: it must apply its log first, and may lack entries that it sent before they were durable (ahead.go). If
// this fails, an election begins after Config.Heartbeat as usual.

// leaderlessVoter is a voter that has found no other leader yet.
type leaderlessVoter struct {
	raft.Server
	end uint64 // of its log
}

// callSuccessor tells the voter with the longest log to start an election. It does so only if this replica last voted for
// itself, so that it may have led, and a majority has found no other leader.
func (g *Group) callSuccessor() {
	term := g.raft.CurrentTerm()
	// Raft stores its last vote under candidateKey, as "<id> at <addr>".
	if chosen, err := g.storage.stable.Get([]byte(candidateKey)); err != nil || !bytes.HasPrefix(chosen, []byte(g.cfg.Self.ID+peerSeparator)) {
		return
	}
	servers := g.raft.GetConfiguration().Configuration().Servers
	answers := make(chan leaderlessVoter, len(servers)) // one for each: nobody waits to send
	others := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter && string(s.ID) != g.cfg.Self.ID {
			others++
			g.tasks.Go(func() { answers <- g.askLeaderless(s, term) })
		}
	}
	var best leaderlessVoter
	leaderless, late := 0, time.After(g.cfg.Heartbeat/4)
	for open := others; open > 0; open-- {
		select {
		case o := <-answers:
			if o.ID != "" {
				leaderless++
			}
			if o.end > best.end {
				best = o
			}
		case <-late:
			open = 0
		}
	}
	if leaderless <= (others+1)/2 || g.knownLeader() != (Server{}) || g.raft.CurrentTerm() != term {
		return // the leaderless voters are no majority, or an election has begun
	}
	if err := g.callToStand(best.ID, best.Address); err != nil {
		g.log.Debug("calling a successor to stand for election", "successor", best.Address, "error", err)
	}
}

// askLeaderless returns the voter with the end of its log, or the zero value if the voter has another leader, has a later
// term or does not answer. It sends two requests that change nothing. The pre-vote is granted only by a leaderless voter.
// The append of term 0 is refused, and the refusal has the end of the log.
func (g *Group) askLeaderless(s raft.Server, term uint64) leaderlessVoter {
	// The greatest LastLogTerm keeps the voter from refusing because of this replica's log. A voter that still takes this
	// replica for its leader grants the pre-vote too.
	var vote raft.RequestPreVoteResponse
	ask := raft.RequestPreVoteRequest{RPCHeader: g.header(), Term: term, LastLogTerm: math.MaxUint64}
	if g.net.RequestPreVote(s.ID, s.Address, &ask, &vote) != nil || !vote.Granted {
		return leaderlessVoter{}
	}
	var refusal raft.AppendEntriesResponse
	if g.net.NetworkTransport.AppendEntries(s.ID, peerAt(s.ID, s.Address), &raft.AppendEntriesRequest{RPCHeader: g.header()}, &refusal) != nil {
		return leaderlessVoter{}
	}
	return leaderlessVoter{s, refusal.LastLog}
}

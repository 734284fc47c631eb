package consensus

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Followers wait for the heartbeat timeout (Config.Heartbeat) or longer before they conclude that their leader is gone. If the
// leader's process has crashed, two shortcuts avoid that wait. Both look for a majority of voters that have no leader, and let the
// voter with the longest log start an election, as in a leadership transfer:
//
//   - The leader restarts before its followers time out. If Config.Crashed is set, the restarted replica then tells a successor
//     to start an election. It is not the candidate itself, because it must apply its log first, and may lack entries that it
//     sent before they were durable (log_async.go).
//   - The leader stays down, and its host refuses connections to its port. The followers detect that (election_refused_port.go).
//
// Safety depends on neither shortcut, because a Raft election is safe at any time. If they fail, an election begins as usual.

// leaderlessVoter is a voter that has found no other leader yet.
type leaderlessVoter struct {
	raft.Server
	lastIndex uint64 // the last index of its log
}

// longestLog returns the voter with the longest log. Ties go to the smallest id, so that all replicas choose the same one.
func longestLog(voters []leaderlessVoter) leaderlessVoter {
	return slices.MinFunc(voters, func(a, b leaderlessVoter) int {
		return cmp.Or(cmp.Compare(b.lastIndex, a.lastIndex), cmp.Compare(a.ID, b.ID))
	})
}

// triggerSuccessorElection tells the voter with the longest log to start an election. It does so only if this replica last voted
// for itself, so that it may have been the leader, and a majority has found no other leader.
func (g *Group) triggerSuccessorElection() {
	term := g.raft.CurrentTerm()

	// Raft stores its last vote under candidateKey, as "<id> at <addr>".
	lastVote, err := g.storage.stable.Get([]byte(candidateKey))
	if err != nil || !bytes.HasPrefix(lastVote, []byte(g.cfg.Self.ID+peerSeparator)) {
		return
	}

	voters := g.voters()
	leaderless := g.findLeaderless(without(voters, raft.ServerID(g.cfg.Self.ID)), term)
	if len(leaderless) <= len(voters)/2 || g.knownLeader() != (Server{}) || g.raft.CurrentTerm() != term {
		return // the leaderless voters are not a majority, or an election has begun
	}

	best := longestLog(leaderless)
	if err := g.sendTimeoutNow(best.ID, best.Address); err != nil {
		g.log.Debug("cannot ask the successor to start an election", "successor", best.Address, "error", err)
	}
}

// voters returns the voters of the newest configuration.
func (g *Group) voters() []raft.Server {
	servers := slices.Clone(g.raft.GetConfiguration().Configuration().Servers)
	return slices.DeleteFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

func without(servers []raft.Server, ids ...raft.ServerID) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return slices.Contains(ids, s.ID) })
}

// findLeaderless probes voters until all of them have reported that they have no leader, or for a quarter of Config.Heartbeat. It
// returns the voters that reported no leader.
func (g *Group) findLeaderless(voters []raft.Server, term uint64) []leaderlessVoter {
	done := make(chan struct{})
	defer close(done)

	answers := make(chan leaderlessVoter, len(voters)) // buffered so that no sender blocks
	for _, voter := range voters {
		g.tasks.Go(func() {
			for {
				if answer, ok := g.probeLeaderless(voter, term); ok {
					answers <- answer
					return
				}

				select {
				case <-time.After(probeInterval):
				case <-done:
					return
				}
			}
		})
	}

	var leaderless []leaderlessVoter
	timeout := time.After(g.cfg.Heartbeat / 4)
	for len(leaderless) < len(voters) {
		select {
		case answer := <-answers:
			leaderless = append(leaderless, answer)
		case <-timeout:
			return leaderless
		case <-g.closed:
			return nil
		}
	}

	return leaderless
}

// leaderlessProbeTerm is the LastLogTerm of a pre-vote that only asks whether the voter has a leader. As the greatest term, it
// keeps the voter from refusing because of the sender's log.
const leaderlessProbeTerm = math.MaxUint64

// probeLeaderless returns the voter with its last log index, or false if the voter has another leader, has a later term or does
// not respond. It sends two requests that change nothing: a pre-vote, which only a leaderless voter grants, and an append with
// term 0, whose rejection carries the last log index.
func (g *Group) probeLeaderless(s raft.Server, term uint64) (leaderlessVoter, bool) {
	// A voter that still considers this replica its leader grants the pre-vote too.
	var vote raft.RequestPreVoteResponse
	preVote := raft.RequestPreVoteRequest{RPCHeader: g.header(), Term: term, LastLogTerm: leaderlessProbeTerm}
	if g.transport.RequestPreVote(s.ID, s.Address, &preVote, &vote) != nil || !vote.Granted {
		return leaderlessVoter{}, false
	}

	var rejection raft.AppendEntriesResponse
	if g.transport.NetworkTransport.AppendEntries(s.ID, peerName(s.ID, s.Address), &raft.AppendEntriesRequest{RPCHeader: g.header()}, &rejection) != nil {
		return leaderlessVoter{}, false
	}

	return leaderlessVoter{s, rejection.LastLog}, true
}

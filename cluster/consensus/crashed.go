package consensus

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Followers wait Config.Heartbeat or longer before they miss their leader. If its process has crashed, two shortcuts spare
// them that time. Both look for a majority of voters that have no leader, and let the one with the longest log start an
// election, as in a hand-over:
//
//   - The leader is back before its followers miss it. The restarted replica then calls a successor, if Config.Crashed is
//     set. It is not the candidate itself: it must apply its log first, and may lack entries that it sent before they were
//     durable (ahead.go).
//   - The leader stays down, and its machine refuses connections to its port. The followers find that out (refused.go).
//
// Safety depends on neither, because a Raft election is safe at any time. If they fail, an election begins as usual.

// leaderlessVoter is a voter that has found no other leader yet.
type leaderlessVoter struct {
	raft.Server
	end uint64 // of its log
}

// longestLog returns the voter with the longest log. Ties go to the least id, so that all replicas choose the same one.
func longestLog(voters []leaderlessVoter) leaderlessVoter {
	return slices.MinFunc(voters, func(a, b leaderlessVoter) int {
		return cmp.Or(cmp.Compare(b.end, a.end), cmp.Compare(a.ID, b.ID))
	})
}

// callSuccessor tells the voter with the longest log to start an election. It does so only if this replica last voted for
// itself, so that it may have led, and a majority has found no other leader.
func (g *Group) callSuccessor() {
	term := g.raft.CurrentTerm()

	// Raft stores its last vote under candidateKey, as "<id> at <addr>".
	chosen, err := g.storage.stable.Get([]byte(candidateKey))
	if err != nil || !bytes.HasPrefix(chosen, []byte(g.cfg.Self.ID+peerSeparator)) {
		return
	}

	voters := g.voters()
	leaderless := g.findLeaderless(without(voters, raft.ServerID(g.cfg.Self.ID)), term)
	if len(leaderless) <= len(voters)/2 || g.knownLeader() != (Server{}) || g.raft.CurrentTerm() != term {
		return // the leaderless voters are no majority, or an election has begun
	}

	best := longestLog(leaderless)
	if err := g.callToStand(best.ID, best.Address); err != nil {
		g.log.Debug("calling a successor to stand for election", "successor", best.Address, "error", err)
	}
}

// voters returns those of the newest configuration.
func (g *Group) voters() []raft.Server {
	servers := slices.Clone(g.raft.GetConfiguration().Configuration().Servers)
	return slices.DeleteFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

func without(servers []raft.Server, ids ...raft.ServerID) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return slices.Contains(ids, s.ID) })
}

// findLeaderless asks voters until all have said that they have no leader, or for a quarter of Config.Heartbeat. It returns
// those that have said so.
func (g *Group) findLeaderless(voters []raft.Server, term uint64) []leaderlessVoter {
	done := make(chan struct{})
	defer close(done)

	answers := make(chan leaderlessVoter, len(voters)) // one for each: nobody waits to send
	for _, voter := range voters {
		g.tasks.Go(func() {
			for {
				if answer, ok := g.askLeaderless(voter, term); ok {
					answers <- answer
					return
				}

				select {
				case <-time.After(refusalPause):
				case <-done:
					return
				}
			}
		})
	}

	var leaderless []leaderlessVoter
	late := time.After(g.cfg.Heartbeat / 4)
	for len(leaderless) < len(voters) {
		select {
		case answer := <-answers:
			leaderless = append(leaderless, answer)
		case <-late:
			return leaderless
		case <-g.closed:
			return nil
		}
	}

	return leaderless
}

// leaderlessQuestion is the LastLogTerm of a pre-vote that only asks whether the voter has a leader. As the greatest term, it
// keeps the voter from refusing because of the asker's log.
const leaderlessQuestion = math.MaxUint64

// askLeaderless returns the voter with the end of its log, or false if the voter has another leader, has a later term or
// does not answer. It sends two requests that change nothing. The pre-vote is granted only by a leaderless voter. The append
// of term 0 is refused, and the refusal has the end of the log.
func (g *Group) askLeaderless(s raft.Server, term uint64) (leaderlessVoter, bool) {
	// A voter that still takes this replica for its leader grants the pre-vote too.
	var vote raft.RequestPreVoteResponse
	ask := raft.RequestPreVoteRequest{RPCHeader: g.header(), Term: term, LastLogTerm: leaderlessQuestion}
	if g.net.RequestPreVote(s.ID, s.Address, &ask, &vote) != nil || !vote.Granted {
		return leaderlessVoter{}, false
	}

	var refusal raft.AppendEntriesResponse
	if g.net.NetworkTransport.AppendEntries(s.ID, peerAt(s.ID, s.Address), &raft.AppendEntriesRequest{RPCHeader: g.header()}, &refusal) != nil {
		return leaderlessVoter{}, false
	}

	return leaderlessVoter{s, refusal.LastLog}, true
}

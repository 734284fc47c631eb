package consensus

import (
	"bytes"
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// A leader that crashes may be back before its followers miss it. It then has one of them stand for election, as if it
// stepped down. It does not stand itself: it has its log to apply first, and may lack entries that it has sent ahead. If that
// fails, somebody stands after Config.Heartbeat.

// orphan is a voter that has found no other leader yet.
type orphan struct {
	raft.Server
	end uint64 // of its log
}

// callSuccessor calls the voter with the longest log, if this replica may have led and nobody has taken its place.
func (g *Group) callSuccessor() {
	term := g.raft.CurrentTerm()
	if chosen, err := g.storage.stable.Get([]byte(candidateKey)); err != nil || !bytes.HasPrefix(chosen, []byte(g.cfg.Self.ID+peerSeparator)) {
		return
	}
	servers := g.raft.GetConfiguration().Configuration().Servers
	answers := make(chan orphan, len(servers)) // one for each: nobody waits to send
	others := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter && string(s.ID) != g.cfg.Self.ID {
			others++
			g.tasks.Go(func() { answers <- g.askOrphan(s, term) })
		}
	}
	var best orphan
	orphans, late := 0, time.After(g.cfg.Heartbeat/4)
	for open := others; open > 0; open-- {
		select {
		case o := <-answers:
			if o.ID != "" {
				orphans++
			}
			if o.end > best.end {
				best = o
			}
		case <-late:
			open = 0
		}
	}
	if orphans <= (others+1)/2 || g.knownLeader() != (Server{}) || g.raft.CurrentTerm() != term {
		return // the orphans are no majority, or an election has begun
	}
	if err := g.callToStand(best.ID, best.Address); err != nil {
		g.log.Debug("calling a successor to stand for election", "successor", best.Address, "error", err)
	}
}

// askOrphan returns the zero orphan if the voter is none. Neither request changes anything. The pre-vote is granted unless
// the voter has another leader or a later term. A request of term 0 is refused with the end of the log.
func (g *Group) askOrphan(s raft.Server, term uint64) orphan {
	var vote raft.RequestPreVoteResponse
	ask := raft.RequestPreVoteRequest{RPCHeader: g.header(), Term: term, LastLogTerm: math.MaxUint64}
	if g.net.RequestPreVote(s.ID, s.Address, &ask, &vote) != nil || !vote.Granted {
		return orphan{}
	}
	var refusal raft.AppendEntriesResponse
	if g.net.NetworkTransport.AppendEntries(s.ID, peerAt(s.ID, s.Address), &raft.AppendEntriesRequest{RPCHeader: g.header()}, &refusal) != nil {
		return orphan{}
	}
	return orphan{s, refusal.LastLog}
}

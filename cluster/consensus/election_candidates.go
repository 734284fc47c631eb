package consensus

import (
	"slices"

	"github.com/hashicorp/raft"
)

// acceptAnyCandidate keeps raft from refusing a vote because the candidate is not a voter in this replica's configuration.
//
// This replica may have missed the candidate's promotion, and can only learn of it from a leader. If the candidate needs this
// vote, there would never be a leader. So the logs alone must decide (Ongaro, "Consensus: Bridging Theory and Practice", section
// 4.1). A store that has missed its own demotion has an older log, and fails in the pre-vote, the trial poll that precedes an
// election.
//
// Raft uses the request's ID only for that check, so the ID of any voter can be substituted. Raft stores its vote under the
// request's Addr.
func (t *transport) acceptAnyCandidate(rpc raft.RPC) {
	var header *raft.RPCHeader
	switch request := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		header = &request.RPCHeader
	case *raft.RequestVoteRequest:
		header = &request.RPCHeader
	default:
		return
	}

	r := t.raft.Load()
	if r == nil {
		return
	}

	servers := r.GetConfiguration().Configuration().Servers
	voter := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter })
	isCandidate := func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) == string(header.ID) }
	if voter >= 0 && !slices.ContainsFunc(servers, isCandidate) {
		header.ID = []byte(servers[voter].ID)
	}
}

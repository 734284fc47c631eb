package consensus

import "github.com/hashicorp/raft"

// This file passes incoming requests to raft. By default, raft handles a heartbeat on the goroutine of its connection, outside
// its main loop. A leader that is deposed there may still append an entry, which then has its successor's term, and replicas
// diverge (hashicorp/raft issue 695). So the transport gives all requests to the main loop. That loop may wait for the disk, so
// on a follower the transport answers the current leader's heartbeats itself.

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport. Raft's handler is never called.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// receive delivers requests other than heartbeats to raft, until the transport is disconnected. Three kinds never reach raft:
// entries that would overwrite this replica's snapshot (shouldReject, mixed_copies.go), the query for the files of an interrupted
// transfer (answerFetched, snapshots_resume.go), and the probe that asks whether this replica is leaderless, if its leader's port
// has refused a connection (answerLeaderlessProbe, election_refused_port.go).
func (t *transport) receive() {
	for {
		select {
		case rpc := <-t.serving.Consumer():
			// TimeoutNow tells this replica to start an election at once.
			if _, isTimeoutNow := rpc.Command.(*raft.TimeoutNowRequest); isTimeoutNow {
				t.CloseStreams() // raft asks for each vote once, and an idle connection may lead to a process that has ended
			}

			t.acceptAnyCandidate(rpc)
			if shouldReject := t.shouldReject.Load(); shouldReject != nil && (*shouldReject)(rpc) {
				rpc.Respond(&raft.AppendEntriesResponse{}, ErrClosed)
			} else if !t.answerFetched(rpc) && !t.answerLeaderlessProbe(rpc) {
				t.deliver(rpc)
			}
		case <-t.quit:
			return
		}
	}
}

// deliver passes a request to raft's main loop.
func (t *transport) deliver(rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-t.quit:
	}
}

// handleHeartbeat handles a heartbeat on the goroutine of its connection. It responds at once if this replica is a follower in
// the heartbeat's term. That is safe because raft increases its term before it votes, so an equal term shows that it has not
// voted for a later leader.
func (t *transport) handleHeartbeat(rpc raft.RPC) {
	r := t.raft.Load()
	heartbeat := rpc.Command.(*raft.AppendEntriesRequest)
	if r == nil || r.State() != raft.Follower || r.CurrentTerm() != heartbeat.Term {
		t.deliver(rpc)
		return
	}

	select {
	case t.requests <- raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)}: // postpones an election; the response is discarded
	default: // the loop is busy, and will take another request next
	}

	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: heartbeat.Term, LastLog: r.LastIndex(), Success: true}, nil)
}

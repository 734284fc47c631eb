package consensus

import "github.com/hashicorp/raft"

// This file passes incoming requests to raft. By default, raft handles a heartbeat on the goroutine of its connection,
// beside its main loop. A leader that is deposed there may still make an entry, which then has its successor's term, and
// replicas diverge (hashicorp/raft issue 695). So the transport gives all requests to the main loop. That loop may wait for
// the disk, so on a follower the transport answers the current leader's heartbeats itself.

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport. Raft's handler is never called.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// receive hands raft the requests that are no heartbeats, until the transport is released. Three sorts never reach raft:
// entries that would overwrite this replica's snapshot (refuses, mixed.go), the question for the files of a broken
// transfer (answerFetched, resume.go), and the question whether the leader is lost, if it is (answerRefused, refused.go).
func (t *transport) receive() {
	for {
		select {
		case rpc := <-t.serving.Consumer():
			// TimeoutNow tells this replica to start an election at once.
			if _, standIn := rpc.Command.(*raft.TimeoutNowRequest); standIn {
				t.CloseStreams() // raft asks for each vote once, and an idle connection may lead to a process that has ended
			}

			t.acceptAnyCandidate(rpc)
			if refuses := t.refuses.Load(); refuses != nil && (*refuses)(rpc) {
				rpc.Respond(&raft.AppendEntriesResponse{}, ErrClosed)
			} else if !t.answerFetched(rpc) && !t.answerRefused(rpc) {
				t.hand(rpc)
			}
		case <-t.quit:
			return
		}
	}
}

// hand passes a request to raft's main loop.
func (t *transport) hand(rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-t.quit:
	}
}

// hear handles a heartbeat, on the goroutine of its connection. It answers at once if this replica follows in the
// heartbeat's term. That is safe: raft raises its term before it votes, so an equal term shows that it has voted for no
// later leader.
func (t *transport) hear(rpc raft.RPC) {
	r := t.raft.Load()
	beat := rpc.Command.(*raft.AppendEntriesRequest)
	if r == nil || r.State() != raft.Follower || r.CurrentTerm() != beat.Term {
		t.hand(rpc)
		return
	}

	select {
	case t.requests <- raft.RPC{Command: beat, RespChan: make(chan raft.RPCResponse, 1)}: // it postpones an election; nobody reads the answer
	default: // the loop is busy, and will take another request next
	}

	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: beat.Term, LastLog: r.LastIndex(), Success: true}, nil)
}

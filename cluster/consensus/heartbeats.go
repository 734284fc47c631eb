package consensus

import "github.com/hashicorp/raft"

// Raft would handle a heartbeat on the goroutine of its connection, beside its main loop. A leader that is deposed there may
// still make an entry, which then has its successor's term, and replicas diverge (hashicorp/raft issue 695). So only the
// main loop gets requests. A follower answers its own leader's heartbeats without it, because that loop waits for the disk.

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.requests }

// SetHeartbeatHandler implements raft.Transport. Raft's handler is never called.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// receive hands raft the requests that are no heartbeats, until release.
func (t *transport) receive() {
	for {
		select {
		case rpc := <-t.serving.Consumer():
			if _, stands := rpc.Command.(*raft.TimeoutNowRequest); stands {
				t.CloseStreams() // raft asks for each vote once, and an idle connection may lead to a run that has ended
			}
			if refuses := t.refuses.Load(); refuses != nil && (*refuses)(rpc) {
				rpc.Respond(&raft.AppendEntriesResponse{}, ErrClosed)
			} else if !t.answerFetched(rpc) {
				t.hand(rpc)
			}
		case <-t.quit:
			return
		}
	}
}

func (t *transport) hand(rpc raft.RPC) {
	select {
	case t.requests <- rpc:
	case <-t.quit:
	}
}

// hear takes a heartbeat. Raft raises its term before it votes, so the answer shows that it has elected no later leader.
func (t *transport) hear(rpc raft.RPC) {
	r, beat := t.raft.Load(), rpc.Command.(*raft.AppendEntriesRequest)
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

package consensus

import (
	"net"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file closes idle outgoing connections. Raft keeps a connection to each peer that it has ever led or asked for a vote,
// with 256 KiB of buffers at both ends. Its NetworkTransport can close them only together with the accepted connections. So
// transport has two NetworkTransports: one only dials, and one only accepts. A timer closes the connections of the first,
// unless heartbeats or requests for votes keep resetting it.

// used keeps the dialled connections for another tuning.Values.UnusedTime.
func (t *transport) used() {
	t.unused.Reset(tuning.Get().UnusedTime)
	select {
	case <-t.quit: // Close may have stopped the timer already
		t.unused.Stop()
	default:
	}
}

// RequestPreVote implements raft.WithPreVote. Raft asks once in each election. With Config.Distant, several idle connections
// may lead to a process that has ended, and each would cost an election. So the request is repeated: it changes nothing at the peer.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	t.used()
	for failed := 0; ; failed++ {
		err := t.NetworkTransport.RequestPreVote(id, peerAt(id, target), args, resp)
		if err == nil || !t.mayBeFar || failed == distantHeartbeats {
			return err
		}
	}
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.used()
	return t.NetworkTransport.RequestVote(id, peerAt(id, target), args, resp)
}

// dialing is a stream that accepts nothing.
type dialing struct {
	*stream
	over chan struct{} // closed by Close, which raft calls once
}

// Accept implements net.Listener.
func (d dialing) Accept() (net.Conn, error) {
	<-d.over
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (d dialing) Close() error {
	close(d.over)
	return nil
}

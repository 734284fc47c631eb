package consensus

import (
	"net"

	"github.com/hashicorp/raft"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// This file closes idle outgoing connections. Raft keeps a connection to each peer that it has ever replicated to or asked for a
// vote, with 256 KiB of buffers at both ends. Its NetworkTransport can close them only together with the accepted connections. So
// transport has two NetworkTransports: one only dials, and one only accepts. A timer closes the connections of the first, unless
// heartbeats or requests for votes keep resetting it.

// resetIdleTimer keeps the dialled connections open for another idle timeout (tuning.Values.UnusedTime).
func (t *transport) resetIdleTimer() {
	t.idleTimer.Reset(tuning.Get().UnusedTime)
	select {
	case <-t.quit: // Close may have stopped the timer already
		t.idleTimer.Stop()
	default:
	}
}

// RequestPreVote implements raft.WithPreVote. Raft asks once in each election. With Config.Distant, several idle connections may
// lead to a process that has ended, and each would make one election fail. So the request is retried, which is safe because it
// changes nothing at the peer.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	t.resetIdleTimer()
	for failures := 0; ; failures++ {
		err := t.NetworkTransport.RequestPreVote(id, peerName(id, target), args, resp)
		if err == nil || !t.allowDistant || failures == maxDistantHeartbeats {
			return err
		}
	}
}

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.resetIdleTimer()
	return t.NetworkTransport.RequestVote(id, peerName(id, target), args, resp)
}

// dialOnlyStream is a stream that accepts nothing.
type dialOnlyStream struct {
	*stream
	closed chan struct{} // closed by Close, which raft calls once
}

// Accept implements net.Listener.
func (d dialOnlyStream) Accept() (net.Conn, error) {
	<-d.closed
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (d dialOnlyStream) Close() error {
	close(d.closed)
	return nil
}

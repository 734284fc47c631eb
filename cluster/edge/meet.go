package edge

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/peer"
)

var (
	// ErrInvitation says that a text is no invitation, or one that is damaged, used up or over. The error says what to do.
	ErrInvitation = peer.ErrInvitation
	// ErrUnreachable says that the network has no way to the other device.
	ErrUnreachable = peer.ErrUnreachable
)

// Meeting is one side of an invitation between two browsers.
type Meeting struct{ side peer.Meeting }

// Text returns what the other device must give to [Node.Accept]: the invitation, or the reply to it. It is empty if the other
// device needs nothing more. It has only digits and capitals. Package qr draws it.
func (m *Meeting) Text() string { return m.side.Text }

// Wait returns when the two devices are connected, or will not be. Friend is the other's principal, or "" if that is this
// device's own. The meeting goes on if ctx ends first, and if nobody waits.
func (m *Meeting) Wait(ctx context.Context) (friend string, err error) { return m.side.Wait(ctx) }

// End withdraws the invitation, or ends the connection that it has made.
func (m *Meeting) End() { m.side.End() }

// Invite begins to connect this browser to another, without a silo. The other is of the same principal, or of a friend. It
// gives the meeting's text to [Node.Accept], and gets a reply, which this node must accept in turn. An invitation is for one
// device, and lasts for ten minutes. It gives no rights: each device proves who it is, by what a silo has given it earlier.
//
// Invite requires Config.WebRTC. Natively it fails: see [Node.AddPeer]. ctx bounds only the making of the text.
func (n *Node) Invite(ctx context.Context) (*Meeting, error) { return n.meeting(n.peers.Invite(ctx)) }

// Accept takes another browser's invitation, or the reply to one of this node. The text may be as people paste it: wrapped,
// quoted, in a link, or among other words. Taking it twice does no harm. If it cannot be used, the error is an ErrInvitation.
func (n *Node) Accept(ctx context.Context, text string) (*Meeting, error) {
	return n.meeting(n.peers.Accept(ctx, text))
}

func (n *Node) meeting(side peer.Meeting, err error) (*Meeting, error) {
	switch wrong, misconfigured := errors.AsType[*peer.ConfigError](err); {
	case n.life.Err() != nil:
		return nil, ErrClosed
	case misconfigured:
		return nil, &ConfigError{wrong.Option, wrong.Problem}
	case err != nil:
		return nil, err
	}
	return &Meeting{side}, nil
}

// AddPeer treats an address like one of Config.Peers, until remove is called or the node is closed. It does not wait: Status
// shows the connection, and Config.Logger is told why there is none. In a browser it fails: see [Node.Invite].
func (n *Node) AddPeer(addr string) (remove func(), err error) {
	switch {
	case n.life.Err() != nil:
		return nil, ErrClosed
	case !n.config.hasPeers():
		return nil, &ConfigError{"Listen", "is empty, and so are Peers and Friends, so the node has got no ticket for peers. Set one of them"}
	}
	return n.peers.Dial(addr)
}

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
//
// The error is an ErrUnreachable if the device has no network, or has found no way to the other within 15 seconds of the reply.
// Other errors say that a device was never online or too long ago, is of another cluster, has friends turned off, or has too
// many connections.
func (m *Meeting) Wait(ctx context.Context) (friend string, err error) { return m.side.Wait(ctx) }

// End withdraws the invitation, or ends the connection that it has made.
func (m *Meeting) End() { m.side.End() }

// Invite begins to connect this browser to another, without a silo. The other is of the same principal, or of a friend. It
// gives the meeting's text to [Node.Accept], and gets a reply, which this node must accept in turn. An invitation is for one
// device, and lasts for ten minutes. It gives no rights: each device proves who it is, by what a silo has given it earlier.
//
// Invite requires Config.WebRTC. Natively it fails: see [Node.AddPeer]. ctx bounds only the making of the text.
//
// Up to 16 invitations wait at a time, and one more ends the oldest. A used one cannot be used again after a reload or a break,
// because the browser has other ports by then. An invitation shows the device's network addresses, and not its user.
//
// The page must be served by HTTPS, or from localhost. Both devices must reach Config.ICEServers, or be in one network, such as
// a Wi-Fi or a phone's hotspot. Browsers hide local addresses behind names of mDNS, so that network must pass multicast.
// Firefox, Safari, mDNS and ICEServers are not tested.
func (n *Node) Invite(ctx context.Context) (*Meeting, error) { return n.meeting(n.peers.Invite(ctx)) }

// Accept takes another browser's invitation, or the reply to one of this node. The text may be as people paste it: wrapped,
// quoted, in lower case, in a link, or among other words. Taking it twice does no harm. The error is an ErrInvitation if the text
// has no invitation, or one that is cut, changed, expired, withdrawn, taken by another device, or this device's own.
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
//
// The node dials until it is connected, and again after each break. One address serves the user's own devices and friends.
// AddPeer requires one of Config.Listen, Peers and Friends, and does not outlast a restart.
func (n *Node) AddPeer(addr string) (remove func(), err error) {
	switch {
	case n.life.Err() != nil:
		return nil, ErrClosed
	case !n.config.hasPeers():
		return nil, &ConfigError{"Listen", "is empty, and so are Peers and Friends, so the node has got no ticket for peers. Set one of them"}
	}

	return n.peers.Dial(addr)
}

package edge

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/peer"
)

var (
	// ErrInvitation means that a text is not an invitation, or that the invitation is damaged, already used or no longer valid.
	// The error's message explains what to do.
	ErrInvitation = peer.ErrInvitation
	// ErrUnreachable means that there is no network route to the other device.
	ErrUnreachable = peer.ErrUnreachable
)

// Meeting is one side of a pairing, which is an attempt to connect two browsers by an invitation. An invitation is a text that the
// users pass from one browser to the other, so that no silo is needed.
type Meeting struct{ side peer.Meeting }

// Text returns the text that the other device must pass to [Node.Accept]: the invitation, or the reply to it. It is empty if the
// other device needs nothing more. It contains only digits and capital letters. Package qr renders it as a QR code.
func (m *Meeting) Text() string { return m.side.Text }

// Wait returns when the two devices are connected, or the attempt has failed. friend is the other device's principal, or "" if
// both devices have the same principal. The attempt continues if ctx ends first, and also if Wait is never called.
//
// The error is an ErrUnreachable if the device has no network, or has found no route to the other device within 15 seconds of the
// reply. Other errors mean that a device has never been online or was last online too long ago, belongs to another cluster, has
// friends turned off, or has too many connections.
func (m *Meeting) Wait(ctx context.Context) (friend string, err error) { return m.side.Wait(ctx) }

// End withdraws the invitation, or closes the connection that resulted from it.
func (m *Meeting) End() { m.side.End() }

// Invite starts connecting this browser to another, without a silo. The other browser belongs to the same principal, or to a
// friend. It passes the pairing's text to [Node.Accept] and gets a reply, which this node must accept in turn. An invitation is
// for one device, and is valid for ten minutes. It grants no permissions: each device proves its identity with credentials that a
// silo has given it earlier.
//
// Invite requires Config.WebRTC. Outside a browser it fails: see [Node.AddPeer]. ctx applies only to creating the text.
//
// Up to 16 invitations can be pending at a time, and a further one cancels the oldest. An invitation cannot be reused after a
// reload or a lost connection, because the browser has other ports by then. An invitation reveals the device's network addresses,
// but not its user.
//
// The page must be served by HTTPS, or from localhost. Both devices must reach Config.ICEServers, or be in one network, such as a
// Wi-Fi or a phone's hotspot. Browsers hide local addresses behind mDNS names, so that network must pass multicast. Firefox,
// Safari, mDNS and ICEServers are not tested.
func (n *Node) Invite(ctx context.Context) (*Meeting, error) {
	return n.wrapPairing(n.peers.Invite(ctx))
}

// Accept accepts another browser's invitation, or the reply to an invitation of this node. The text may be in any form in which
// people paste it: wrapped, quoted, in lower case, in a link, or among other words. Accepting it twice is harmless. The error is
// an ErrInvitation if the text contains no invitation, or one that is truncated, altered, expired, withdrawn, accepted by another
// device, or this device's own.
func (n *Node) Accept(ctx context.Context, text string) (*Meeting, error) {
	return n.wrapPairing(n.peers.Accept(ctx, text))
}

func (n *Node) wrapPairing(side peer.Meeting, err error) (*Meeting, error) {
	switch configErr, misconfigured := errors.AsType[*peer.ConfigError](err); {
	case n.lifetime.Err() != nil:
		return nil, ErrClosed
	case misconfigured:
		return nil, &ConfigError{configErr.Option, configErr.Problem}
	case err != nil:
		return nil, err
	}

	return &Meeting{side}, nil
}

// AddPeer treats an address like one of Config.Peers, until remove is called or the node is closed. It does not wait: Status
// shows the connection, and failures to connect are logged to Config.Logger. In a browser it fails: see [Node.Invite].
//
// The node dials until it is connected, and redials whenever the connection is lost. The same address works for the user's own
// devices and for friends. AddPeer requires one of Config.Listen, Peers and Friends, and does not survive a restart.
func (n *Node) AddPeer(addr string) (remove func(), err error) {
	switch {
	case n.lifetime.Err() != nil:
		return nil, ErrClosed
	case !n.config.hasPeers():
		return nil, &ConfigError{"Listen", "is empty, and so are Peers and Friends, so the node has got no ticket for peers. Set one of them"}
	}

	return n.peers.Dial(addr)
}

package peer

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// This file defines the identity of a connection's other end, and the rules that differ between peers and friends: how a friend's
// proof is checked, how many connections each may have, and how long those connections stay valid. The native handshake and the
// greeting after an invitation both use this file.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other. A link is the entry of a
// connection in Peers.links.

// maxPerFriend limits the connections to the devices of one other principal, so that one principal cannot use up MaxPeers.
const maxPerFriend = 4

// ErrNoFriend means that one of two nodes has not accepted the certificate of the other.
var ErrNoFriend = errors.New("the two devices do not accept each other as friends: turn friends on in both, and connect both to the same cluster once")

// admitResults lists the possible results of admit. A node sends the index of its result to the other node, so the order must not
// change.
var admitResults = []error{nil, errLinked, ErrTooMany, ErrNoTicket}

// identity describes the node at the other end of a connection, and how it has authenticated.
type identity struct {
	// name is the key in Peers.links. A friend's name is a hash of its node id and its principal, so a friend cannot
	// displace the node of another principal by claiming its id.
	name peering.NodeID
	// keepExisting reports whether the new connection is refused if a link of that name exists. Otherwise it replaces that link.
	keepExisting bool

	// These fields are set for a peer: the ticket that it was checked against, and the last day for which its proof is valid.
	ticket  *peering.Ticket
	lastDay peering.Day

	// friend is set for a device of another principal.
	friend *grant.Certificate
}

// credentials returns nil if the node cannot have friends now.
func (p *Peers) credentials() *grant.Credentials {
	if p.config.Credentials == nil {
		return nil
	}
	return p.config.Credentials()
}

// checkFriend verifies that proof is a friend's signature of binding, and returns the friend's identity. It refuses a device of
// the same principal. As a friend, that device would get only the shared variables, and the two devices would keep that
// connection even after both have received their tickets.
func (p *Peers) checkFriend(own *grant.Credentials, node peering.NodeID, proof, binding []byte) (identity, error) {
	cert, err := own.Check(proof, binding, p.config.Now().UnixNano())
	if err != nil {
		return identity{}, fmt.Errorf("%w (the certificate of the other: %w)", ErrNoFriend, err)
	}
	if cert.Principal == own.Principal() {
		return identity{}, ErrStranger
	}

	name := own.Hash(append(node[:], cert.Principal...))
	return identity{name: peering.NodeID(name[:]), friend: &cert}, nil
}

// withinLimits reports whether the limits allow one more connection. Peers and friends are counted separately. The caller holds
// mu.
func (p *Peers) withinLimits(remote identity) bool {
	sameKind, samePrincipal := 0, 0
	for _, l := range p.links {
		if (l.friend == nil) != (remote.friend == nil) {
			continue
		}

		sameKind++
		if l.friend != nil && l.friend.Principal == remote.friend.Principal {
			samePrincipal++
		}
	}

	return sameKind < MaxPeers && samePrincipal < maxPerFriend
}

// isLinkValid reports whether a link may stay open. For a friend, Config.ServeFriend is responsible for watching the certificate.
func (p *Peers) isLinkValid(l *link) bool {
	if l.friend != nil {
		return p.credentials() != nil
	}
	return p.today() <= l.lastDay
}

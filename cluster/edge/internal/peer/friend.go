package peer

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// This file has the identity of a connection's other end, and the rules that differ between siblings and friends: how a
// friend's proof is checked, how many connections each may have, and how long they last. The native handshake and the
// greeting after an invitation both use it.

// maxOfFriend bounds the connections to the devices of one other principal, so that one principal cannot use up MaxPeers.
const maxOfFriend = 4

// ErrNoFriend says that one of two nodes has not accepted the certificate of the other.
var ErrNoFriend = errors.New("the two devices do not accept each other as friends: turn friends on in both, and connect both to the same cluster once")

// verdicts are the results of admit. A node sends the index of its result to the other node, so the order must not change.
var verdicts = []error{nil, errLinked, ErrTooMany, ErrNoTicket}

// identity is who is at the other end of a connection, and by which right.
type identity struct {
	// name is the key in Peers.links. A friend's name is a hash of its node id and its principal, so a friend cannot
	// displace the node of another principal by claiming its id.
	name peering.NodeID
	// keepsOld says that the new connection is refused if a link of that name exists. Otherwise it replaces that link.
	keepsOld bool

	// These are set for a sibling: the ticket that it was checked against, and the last day for which its proof holds.
	ticket *peering.Ticket
	last   peering.Day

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

// checkFriend verifies that proof is a friend's signature of binding, and returns who that is. It refuses a device of the
// same principal. As a friend, that device would get only what is shared, and the two would keep that connection after both
// have got their tickets.
func (p *Peers) checkFriend(own *grant.Credentials, node peering.NodeID, proof, binding []byte) (identity, error) {
	who, err := own.Check(proof, binding, p.config.Now().UnixNano())
	if err != nil {
		return identity{}, fmt.Errorf("%w (the certificate of the other: %w)", ErrNoFriend, err)
	}
	if who.Principal == own.Principal() {
		return identity{}, ErrStranger
	}

	name := own.Hash(append(node[:], who.Principal...))
	return identity{name: peering.NodeID(name[:]), friend: &who}, nil
}

// hasRoom says whether the limits allow one more connection. Siblings and friends are counted separately. The caller holds
// mu.
func (p *Peers) hasRoom(who identity) bool {
	alike, ofFriend := 0, 0
	for _, l := range p.links {
		if (l.friend == nil) != (who.friend == nil) {
			continue
		}

		alike++
		if l.friend != nil && l.friend.Principal == who.friend.Principal {
			ofFriend++
		}
	}

	return alike < MaxPeers && ofFriend < maxOfFriend
}

// lasts says whether a link may go on. Config.ServeFriend watches the certificate of a friend.
func (p *Peers) lasts(l *link) bool {
	if l.friend != nil {
		return p.credentials() != nil
	}
	return p.today() <= l.last
}

package peer

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// maxOfFriend bounds the connections to the devices of one other principal, so that it cannot take all places.
const maxOfFriend = 4

// ErrNoFriend says that one of two nodes has not accepted the certificate of the other.
var ErrNoFriend = errors.New("the two devices do not accept each other as friends: turn friends on in both, and connect both to the same cluster once")

// verdicts are what a node may say of a connection. Their positions travel.
var verdicts = []error{nil, errLinked, ErrTooMany, ErrNoTicket}

// identity is who is at the other end of a connection, and by which right.
type identity struct {
	// name is the node's key among the links. That of a friend depends on its principal, so it cannot displace another's node.
	name peering.NodeID
	// yields says that the connection is refused if there is one of that name. Otherwise it replaces that one.
	yields bool

	// A device of the same principal was checked against a ticket, and has shown its right until the end of a day.
	ticket *peering.Ticket
	last   peering.Day

	friend *grant.Certificate
}

// credentials returns nil if the node cannot have friends now.
func (p *Peers) credentials() *grant.Credentials {
	if p.config.Credentials == nil {
		return nil
	}
	return p.config.Credentials()
}

// checkFriend returns who has made a proof. A device of the same principal is no friend: as one, it would get only what is
// shared, and would keep that connection after both have got their tickets.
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

// hasRoom says whether there is a place for one more connection. Friends take none from the principal's own devices.
// The caller holds mu.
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

package peer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file limits the node to one connection per remote node. However a connection was established, its goroutine calls admit
// for a link, then serve, then release. Two nodes may connect to each other at the same time, so the node with the lower id
// decides which connection stays.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other. Its Group identifies the
// principal and the cluster.

// A link is the entry of one connected node in Peers.links. Its context ends when the connection must end. Whoever gets a link
// from admit must release it.
type link struct {
	identity
	ctx    context.Context
	cancel context.CancelFunc
}

var errLinked = errors.New("the two nodes are connected already")

// hasLowerID reports whether this node has a lower id than the other node, and so decides which connection between them is kept.
func (p *Peers) hasLowerID(peer peering.NodeID) bool { return bytes.Compare(p.id[:], peer[:]) < 0 }

// peerIdentity returns the identity of a device of the same principal, which was checked against ticket. If a link to that device
// exists, the node with the lower id keeps the link. The other node replaces it, because the node with the lower id would not
// have chosen a new connection if the old one worked.
func (p *Peers) peerIdentity(peer peering.NodeID, ticket *peering.Ticket, lastDay peering.Day) identity {
	return identity{name: peer, keepExisting: p.hasLowerID(peer), ticket: ticket, lastDay: lastDay}
}

// admit creates the link to a node. Its errors are all listed in admitResults.
func (p *Peers) admit(remote identity) (*link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	ticketValid := remote.ticket != nil && p.ticket != nil && p.ticket.Group == remote.ticket.Group
	switch old := p.links[remote.name]; {
	case remote.friend == nil && !ticketValid: // the ticket was forgotten or replaced during the handshake
		return nil, ErrNoTicket
	case old != nil && remote.keepExisting:
		return nil, errLinked
	case old != nil:
		old.cancel()
	case !p.withinLimits(remote):
		return nil, ErrTooMany
	}

	l := &link{identity: remote}
	l.ctx, l.cancel = context.WithCancel(p.lifetime)
	p.links[remote.name] = l

	return l, nil
}

func (p *Peers) release(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()

	l.cancel()
	if p.links[l.name] == l {
		delete(p.links, l.name)
	}
}

// linkTo returns the link to a node, or nil.
func (p *Peers) linkTo(peer peering.NodeID) *link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.links[peer]
}

// serve runs Config.Serve or ServeFriend. It closes the connection when the link ends, or when isLinkValid returns false.
func (p *Peers) serve(l *link, c session.Conn) {
	defer l.cancel()

	p.workers.Go(func() {
		// Poll the clock instead of setting one timer: the clock may jump, and timers are suspended while a device sleeps.
		for p.isLinkValid(l) && backoff.Sleep(l.ctx, time.Second) {
		}
		l.cancel()
		_ = c.Close()
	})

	if l.friend != nil {
		p.config.ServeFriend(l.ctx, c, *l.friend)
	} else {
		p.config.Serve(l.ctx, c)
	}
}

func tooLarge(size int) error {
	return fmt.Errorf("a frame of %d bytes, of %d at most: %w", size, session.MaxFrame, wire.ErrTooLarge)
}

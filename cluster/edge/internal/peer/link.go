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

// This file keeps the node at one connection for each peer. Whichever way a connection was made, its goroutine calls admit
// for a link, then serve, then release. Two nodes may connect to each other at the same time, so the node that leads decides
// which connection stays.

// A link is the entry of one connected node in Peers.links. Its context ends when the connection must end. Whoever gets a
// link from admit releases it.
type link struct {
	identity
	ctx context.Context
	end context.CancelFunc
}

var errLinked = errors.New("the two nodes are connected already")

// leads says whether this node decides which connection to a peer counts. Exactly one of two nodes does.
func (p *Peers) leads(peer peering.NodeID) bool { return bytes.Compare(p.id[:], peer[:]) < 0 }

// sibling returns the identity of a device of the same principal, which was checked against the ticket by. If a link to it
// exists, the node that leads keeps that link. The other node replaces it: the leader would not have chosen a new connection
// if the old one worked.
func (p *Peers) sibling(peer peering.NodeID, by *peering.Ticket, last peering.Day) identity {
	return identity{name: peer, keepsOld: p.leads(peer), ticket: by, last: last}
}

// admit makes the link to a node. Its errors are among the verdicts.
func (p *Peers) admit(who identity) (*link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	ticketHolds := who.ticket != nil && p.ticket != nil && p.ticket.Group == who.ticket.Group
	switch old := p.links[who.name]; {
	case who.friend == nil && !ticketHolds: // the ticket was forgotten or replaced during the handshake
		return nil, ErrNoTicket
	case old != nil && who.keepsOld:
		return nil, errLinked
	case old != nil:
		old.end()
	case !p.hasRoom(who):
		return nil, ErrTooMany
	}

	l := &link{identity: who}
	l.ctx, l.end = context.WithCancel(p.life)
	p.links[who.name] = l

	return l, nil
}

func (p *Peers) release(l *link) {
	p.mu.Lock()
	defer p.mu.Unlock()

	l.end()
	if p.links[l.name] == l {
		delete(p.links, l.name)
	}
}

// linkTo returns the link to a peer, or nil.
func (p *Peers) linkTo(peer peering.NodeID) *link {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.links[peer]
}

// serve runs Config.Serve or ServeFriend. It closes the connection when the link ends, or when lasts no longer allows the
// link.
func (p *Peers) serve(l *link, c session.Conn) {
	defer l.end()

	p.workers.Go(func() {
		// Poll the clock instead of setting one timer: the clock may jump, and timers stand still while a device sleeps.
		for p.lasts(l) && backoff.Sleep(l.ctx, time.Second) {
		}
		l.end()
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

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

// A link is the place of one peer among the node's connections. Whoever gets it from admit releases it.
type link struct {
	identity
	ctx context.Context
	end context.CancelFunc
}

var errLinked = errors.New("the two nodes are connected already")

// leads says whether this node decides which connection to a peer counts. Exactly one of two nodes does.
func (p *Peers) leads(peer peering.NodeID) bool { return bytes.Compare(p.id[:], peer[:]) < 0 }

// sibling is the identity of a peer that was checked against a ticket. The node that leads keeps a link that it has.
// The other replaces it: the leader would not have chosen a new connection if the old one worked.
func (p *Peers) sibling(peer peering.NodeID, by *peering.Ticket, last peering.Day) identity {
	return identity{name: peer, yields: p.leads(peer), ticket: by, last: last}
}

// admit makes the link to a node. Its errors are among the verdicts.
func (p *Peers) admit(who identity) (*link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ticketHolds := who.ticket != nil && p.ticket != nil && p.ticket.Group == who.ticket.Group
	switch old := p.links[who.name]; {
	case who.friend == nil && !ticketHolds: // it was forgotten or replaced meanwhile
		return nil, ErrNoTicket
	case old != nil && who.yields:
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

// serve runs Config.Serve or ServeFriend, and closes the connection when the link ends or its right is over.
func (p *Peers) serve(l *link, c session.Conn) {
	defer l.end()
	p.workers.Go(func() {
		// It looks at the clock again and again: that may jump, and timers stand still while a device sleeps.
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

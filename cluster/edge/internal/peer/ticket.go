package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file keeps the node's ticket current. For each session with a silo, Attach runs renew on a goroutine. setTicket wakes
// the goroutines that wait for a ticket, and wakes save, which passes the ticket to Config.Save outside of the lock.

const (
	// A ticket changes once a day. It is asked for more often, because timers stand still while a device sleeps.
	renewEvery   = time.Hour
	ticketWithin = 10 * time.Second
)

// renew fetches a ticket over a session once an hour, and at once when ended says that the silo has voided the last one. It
// returns when ctx ends, or when the silo denies tickets or has none. It calls got after each try that leaves the node with
// a ticket.
func (p *Peers) renew(ctx context.Context, s *session.Session, ended <-chan struct{}, got func()) {
	const first = 250 * time.Millisecond
	for retry := first; ; {
		err := p.fetch(ctx, s)
		if ctx.Err() != nil {
			return
		}

		p.report("ticket", err)
		wait := renewEvery
		switch {
		case err == nil:
			got()
			retry = first
		case errors.Is(err, wire.ErrDenied), errors.Is(err, wire.ErrUnsupported):
			return
		default:
			wait = retry
			retry = backoff.Next(retry, 30*time.Second)
			if t, _ := p.validTicket(); t != nil { // a silo without a majority gives none, but still passes signals on
				got()
			}
		}

		select {
		case <-time.After(wait):
		case <-ended:
		case <-ctx.Done():
			return
		}
	}
}

// fetch asks the silo for a ticket, and sets it. If the silo denies it, the node drops the ticket that it has.
func (p *Peers) fetch(ctx context.Context, s *session.Session) error {
	bounded, cancel := context.WithTimeout(ctx, ticketWithin)
	defer cancel()

	var ticket *peering.Ticket
	b, err := s.Request(bounded, session.ServiceTicket, session.Control, []byte{1}) // 1: notify this node when the ticket ends
	if err == nil {
		ticket, err = peering.DecodeTicket(b)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	// Forget ends ctx under the lock, so an answer that was on its way does not undo it.
	if ctx.Err() == nil && (err == nil || errors.Is(err, wire.ErrDenied)) {
		p.setTicket(ticket)
	}

	if err != nil {
		return fmt.Errorf("get a ticket for peers: %w", err)
	}

	return nil
}

// setTicket replaces the ticket. The connections to siblings end unless the new ticket has the Group of the old one. The
// caller holds mu.
func (p *Peers) setTicket(t *peering.Ticket) {
	if old := p.ticket; t == nil || old == nil || t.Group != old.Group {
		for name, l := range p.links {
			if l.friend == nil {
				l.end()
				delete(p.links, name)
			}
		}
	} else if *t == *old {
		return
	}

	p.ticket = t
	close(p.renewed)
	p.renewed = make(chan struct{})

	select {
	case p.unsaved <- struct{}{}:
	default:
	}
}

// validTicket returns the ticket; nil if there is none or it has expired. The channel is closed when it is replaced.
func (p *Peers) validTicket() (*peering.Ticket, <-chan struct{}) {
	today := p.today()
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.ticket == nil || p.ticket.Last() < today {
		return nil, p.renewed
	}

	return p.ticket, p.renewed
}

func (p *Peers) today() peering.Day { return peering.DayOf(p.config.Now()) }

// save passes each new ticket to Config.Save, also one that comes just before Close.
func (p *Peers) save() {
	for p.life.Err() == nil || len(p.unsaved) > 0 {
		select {
		case <-p.life.Done():
			continue
		case <-p.unsaved:
		}

		var b []byte
		p.mu.Lock()
		if p.ticket != nil {
			b = p.ticket.Encode()
		}
		p.mu.Unlock()

		if p.config.Save != nil {
			p.config.Save(b)
		}
	}
}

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

// This file keeps the node's ticket current. A ticket is the credential from a silo with which the devices of one principal
// authenticate each other. Its Group identifies the principal and the cluster. For each session with a silo, Attach runs renew on a
// goroutine. setTicket wakes the goroutines that wait for a ticket, and wakes save, which passes the ticket to Config.Save outside
// of the lock.

const (
	// A ticket changes once a day. It is requested more often, because timers are suspended while a device sleeps.
	renewInterval = time.Hour
	ticketTimeout = 10 * time.Second
)

// renew fetches a ticket over a session once an hour, and immediately when invalidated signals that the silo has invalidated the
// last ticket. It returns when ctx ends, or when the silo denies or does not support tickets. It calls onTicket after each
// attempt that leaves the node with a ticket.
func (p *Peers) renew(ctx context.Context, s *session.Session, invalidated <-chan struct{}, onTicket func()) {
	const minRetryDelay = 250 * time.Millisecond
	for retryDelay := minRetryDelay; ; {
		err := p.fetch(ctx, s)
		if ctx.Err() != nil {
			return
		}

		p.report("ticket", err)
		delay := renewInterval
		switch {
		case err == nil:
			onTicket()
			retryDelay = minRetryDelay
		case errors.Is(err, wire.ErrDenied), errors.Is(err, wire.ErrUnsupported):
			return
		default:
			delay = retryDelay
			retryDelay = backoff.Next(retryDelay, 30*time.Second)
			if t, _ := p.validTicket(); t != nil { // a silo without a quorum issues no tickets, but still relays signals
				onTicket()
			}
		}

		select {
		case <-time.After(delay):
		case <-invalidated:
		case <-ctx.Done():
			return
		}
	}
}

// fetch asks the silo for a ticket, and sets it. If the silo denies it, the node drops the ticket that it has.
func (p *Peers) fetch(ctx context.Context, s *session.Session) error {
	requestCtx, cancel := context.WithTimeout(ctx, ticketTimeout)
	defer cancel()

	var ticket *peering.Ticket
	b, err := s.Request(requestCtx, session.ServiceTicket, session.Control, []byte{1}) // 1: notify this node when the ticket is invalidated
	if err == nil {
		ticket, err = peering.DecodeTicket(b)
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	// Forget cancels ctx under the lock, so an answer that was in flight cannot undo Forget.
	if ctx.Err() == nil && (err == nil || errors.Is(err, wire.ErrDenied)) {
		p.setTicket(ticket)
	}

	if err != nil {
		return fmt.Errorf("get a ticket for peers: %w", err)
	}

	return nil
}

// setTicket replaces the ticket. The connections to peers end unless the new ticket has the Group of the old one. The caller
// holds mu.
func (p *Peers) setTicket(t *peering.Ticket) {
	if old := p.ticket; t == nil || old == nil || t.Group != old.Group {
		for name, l := range p.links {
			if l.friend == nil {
				l.cancel()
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

// validTicket returns the ticket, or nil if there is none or it has expired. The channel is closed when the ticket is replaced.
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

// save passes each new ticket to Config.Save, including one that arrives just before Close.
func (p *Peers) save() {
	for p.lifetime.Err() == nil || len(p.unsaved) > 0 {
		select {
		case <-p.lifetime.Done():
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

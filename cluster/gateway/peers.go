package gateway

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A ticket is the secret by which the devices of one principal trust each other. Tickets are derived from the cluster's key, the
// principal, its epoch (Peers.Epoch, unrelated to restore epochs) and the day, so every silo issues the same tickets and stores
// none. A new epoch revokes all tickets of a principal. The silo remembers which sessions have asked for a ticket, to tell them
// when it is revoked (renew). peers_signal.go forwards the signals, the WebRTC messages by which devices connect to each other.

// Peers is the [Part] by which the devices of one principal find and trust each other. It issues tickets and forwards signals. A
// node without a principal gets neither: all such nodes would be peers.
type Peers struct {
	// Cluster is the cluster's id.
	Cluster string
	// Key returns the cluster's secret key, which is the same on all silos.
	Key func(context.Context) ([]byte, error)
	// Epoch returns a value that changes whenever the tickets of a principal are revoked, and is empty if they never were. It may
	// be nil.
	Epoch func(ctx context.Context, principal string) ([]byte, error)
	// Refused revokes the tickets of a principal, because a login that has a ticket was refused. It runs on a goroutine of its
	// own, and returns when ctx ends. It may be nil.
	Refused func(ctx context.Context, principal string)
	// Relay passes a message to [Peers.Relayed] of all other silos, at most once and in order. It must not block.
	Relay func([]byte)

	mu             sync.Mutex
	signalSessions map[string][]*signalSession // by principal
	// ticketHolders are the nodes that have asked for a ticket, by principal, and whether each can be told to ask again.
	ticketHolders map[string]map[*Guest]bool
	ctx           context.Context // the context of the calls of Refused; nil before the first call
	cancel        context.CancelFunc
	refusedTasks  backoff.Tasks
}

var errAnonymous = fmt.Errorf("a session without a principal has no peers. Log in: %w", wire.ErrDenied)

// Attach implements [Part].
func (p *Peers) Attach(g *Guest) (detach func()) {
	g.Session.Handle(session.ServiceTicket, func(ctx context.Context, acceptsNotify []byte) ([]byte, error) {
		if g.Principal == "" {
			return nil, errAnonymous
		}

		// A non-empty request means that the device understands the notification that renew sends.
		p.addTicketHolder(g, len(acceptsNotify) > 0) // Before the epoch is read, so that the node is notified of the next epoch.
		key, err := p.keyOf(ctx, g.Principal)
		if err != nil {
			return nil, fmt.Errorf("the cluster's key for peers: %w", err)
		}

		return issueTicket(key, p.Cluster, g.Principal, peering.DayOf(time.Now())).Encode(), nil
	})

	if g.Principal == "" {
		return nil
	}

	s := &signalSession{node: g}
	g.Session.HandleNotify(session.ServiceSignal, func(b []byte) error { return p.handleSignal(s, b) })
	return func() {
		p.leave(s)
		p.dropTicketHolder(g)
	}
}

// keyOf returns the key from which the current tickets of a principal are derived.
func (p *Peers) keyOf(ctx context.Context, principal string) ([]byte, error) {
	key, err := p.Key(ctx)
	if err != nil || p.Epoch == nil {
		return key, err
	}

	epoch, err := p.Epoch(ctx, principal)
	return slices.Concat(key, epoch), err
}

func (p *Peers) addTicketHolder(g *Guest, acceptsNotify bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if g.Session.Context().Err() != nil { // It may have been detached already.
		return
	}

	if p.ticketHolders == nil {
		p.ticketHolders = map[string]map[*Guest]bool{}
	}
	if p.ticketHolders[g.Principal] == nil {
		p.ticketHolders[g.Principal] = map[*Guest]bool{}
	}

	p.ticketHolders[g.Principal][g] = acceptsNotify
}

// dropTicketHolder records that a session has ended. If its login was refused, its ticket is revoked too.
func (p *Peers) dropTicketHolder(g *Guest) {
	p.mu.Lock()
	defer p.mu.Unlock()

	holders := p.ticketHolders[g.Principal]
	_, hasTicket := holders[g]
	delete(holders, g)

	if len(holders) == 0 {
		delete(p.ticketHolders, g.Principal)
	}

	if !hasTicket || !g.loginRefused.Load() || p.Refused == nil {
		return
	}

	if p.ctx == nil {
		p.ctx, p.cancel = context.WithCancel(context.Background())
	}

	ctx := p.ctx
	p.refusedTasks.TryGo(func() { p.Refused(ctx, g.Principal) })
}

var errNewTicket = errors.New("the ticket for peers has ended, and the next session brings another")

// renew makes the devices of a principal ask for a new ticket. A device of an earlier release asks only in a new session, so its
// session is closed.
func (p *Peers) renew(principal string) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for g, acceptsNotify := range p.ticketHolders[principal] {
		if s := g.Session; acceptsNotify {
			go func() { _ = s.Notify(s.Context(), session.ServiceTicket, session.Control, []byte{1}) }() // The goroutine ends with the session.
		} else {
			s.Close(errNewTicket)
		}
	}
}

// Close cancels the calls of Refused, and waits for them.
func (p *Peers) Close() {
	p.refusedTasks.Close()
	p.mu.Lock()
	if p.cancel != nil {
		p.cancel()
	}
	p.mu.Unlock()

	p.refusedTasks.Wait()
}

// issueTicket derives a ticket, so that silos do not have to store it.
func issueTicket(key []byte, cluster, principal string, today peering.Day) *peering.Ticket {
	derive := func(purpose string, day peering.Day) [32]byte {
		mac := hmac.New(sha256.New, key)
		mac.Write(binary.BigEndian.AppendUint32(appendSized(appendSized(appendSized(nil, purpose), cluster), principal), uint32(day)))
		return [32]byte(mac.Sum(nil))
	}

	t := &peering.Ticket{Group: derive("group", 0), First: today}
	for i := range t.Seeds {
		t.Seeds[i] = derive("seed", today+peering.Day(i))
	}

	return t
}

func appendSized(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

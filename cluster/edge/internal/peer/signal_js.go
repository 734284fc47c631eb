package peer

import (
	"context"
	"fmt"
	"sync/atomic"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file finds the other browsers of the principal, by signals that a silo relays. Each session with a silo has one signaller,
// whose goroutine starts a call (call_js.go) for each peer and routes the peer's signals to that call.
//
// A ticket is the credential from a silo with which the devices of one principal authenticate each other. A call is one WebRTC
// connection that is set up by signals, and a link is the entry of a connection in Peers.links.

// A node broadcasts a hello, the signal that announces it to the others, when it gets a session, and when it has lost a peer. It
// repeats the hello at growing intervals, because signals may be lost. When two nodes discover each other, the one with the lower
// id makes the offer.
const minHelloInterval, maxHelloInterval = 500 * time.Millisecond, 30 * time.Second

// maxSignals limits the queued signals, both for the node and for each attempt. Further signals are dropped.
const maxSignals = 256

// transport is the browser's part of Peers.
type transport struct {
	options   map[string]any // the configuration of each RTCPeerConnection
	attempts  atomic.Uint32  // numbers the offers of this node
	callEnded chan struct{}  // a call has ended; capacity 1, because one hello finds all peers again
	pairings  []*pairing     // oldest first; guarded by mu
}

func checkPlatform(c Config) error {
	switch {
	case c.Listen != "" || len(c.Addrs) > 0:
		return &ConfigError{"Listen", "and Addrs do not work in browsers. Use WebRTC here"}
	case len(c.ICEServers) > 0 && !c.WebRTC:
		return &ConfigError{"ICEServers", "are only for WebRTC. Set WebRTC, or remove them"}
	case c.WebRTC && !js.Global().Get("RTCPeerConnection").Truthy():
		return &ConfigError{"WebRTC", "is not available here. Run the node in a page and not in a worker, or leave it off"}
	}

	return nil
}

func (p *Peers) start() error {
	servers := []any{}
	for _, s := range p.config.ICEServers {
		urls := []any{}
		for _, url := range s.URLs {
			urls = append(urls, url)
		}
		servers = append(servers, map[string]any{"urls": urls, "username": s.Username, "credential": s.Credential})
	}

	p.options, p.callEnded = map[string]any{"iceServers": servers}, make(chan struct{}, 1)
	if len(servers) == 0 {
		return nil
	}

	// The constructor validates the servers without contacting them.
	if err := script.Try(func() { js.Global().Get("RTCPeerConnection").New(p.options).Call("close") }); err != nil {
		return &ConfigError{
			"ICEServers",
			fmt.Sprintf("are refused by the browser (%v). Write stun:host:port, or turn:host:port with Username and Credential", err),
		}
	}

	return nil
}

// Addr returns "", because a browser cannot listen.
func (p *Peers) Addr() string { return "" }

// Dial fails: browsers have no addresses.
func (p *Peers) Dial(string) (stop func(), err error) {
	return nil, fmt.Errorf("a browser cannot dial an address, so use an invitation: %w", wire.ErrUnsupported)
}

// signaller finds peers through one session.
type signaller struct {
	*Peers
	ctx     context.Context
	session *session.Session
	calls   map[peering.NodeID]*call // only run's goroutine uses it
}

// attach starts looking for peers once the session has provided a ticket.
func (p *Peers) attach(ctx context.Context, s *session.Session, ticketReady <-chan struct{}) {
	if !p.config.WebRTC {
		return
	}

	signals := make(chan peering.Signal, maxSignals)
	s.HandleNotify(session.ServiceSignal, func(b []byte) error {
		signal, err := peering.DecodeSignal(b)
		if err == nil {
			trySend(signals, signal)
		}
		return err
	})

	p.workers.Go(func() {
		select {
		case <-ticketReady:
			(&signaller{p, ctx, s, map[peering.NodeID]*call{}}).run(signals)
		case <-ctx.Done():
		}
	})
}

// trySend sends v on a channel, unless the channel is full.
func trySend[T any](dest chan<- T, v T) {
	select {
	case dest <- v:
	default:
	}
}

func (s *signaller) run(signals <-chan peering.Signal) {
	hello := time.NewTimer(0)
	interval := minHelloInterval
	defer hello.Stop()

	for s.ctx.Err() == nil {
		select {
		case <-s.ctx.Done():
		case signal := <-signals:
			s.handleSignal(signal)
		case <-s.callEnded:
			interval = minHelloInterval
			hello.Reset(interval)
		case <-hello.C:
			s.send(peering.Signal{Kind: peering.Hello})
			hello.Reset(interval)
			interval = backoff.Next(interval, maxHelloInterval)
		}
	}
}

func (s *signaller) send(signal peering.Signal) {
	signal.From = s.id
	if b := signal.Encode(); len(b) <= peering.MaxSignal {
		_ = s.session.Notify(s.ctx, session.ServiceSignal, session.Calls, b) // any signal may be lost
	}
}

// handleSignal handles one signal. On a hello from a node that has no link, this node makes an offer if it has the lower id.
// Otherwise it answers a broadcast hello with a hello of its own, so that the other node makes the offer.
func (s *signaller) handleSignal(signal peering.Signal) {
	peer := signal.From
	isBroadcast := signal.To == peering.NodeID{}
	if peer == s.id || !isBroadcast && signal.To != s.id {
		return
	}

	switch signal.Kind {
	case peering.Hello:
		switch {
		case s.linkTo(peer) != nil: // already connected, or a call is in progress
		case s.hasLowerID(peer):
			s.begin(peer, s.attempts.Add(1), "")
		case isBroadcast:
			s.send(peering.Signal{Kind: peering.Hello, To: peer})
		}
	case peering.Offer:
		if !s.hasLowerID(peer) && signal.Body != "" {
			s.begin(peer, signal.Attempt, signal.Body)
		}
	case peering.Answer, peering.Candidate:
		if c := s.calls[peer]; c != nil && c.attempt == signal.Attempt {
			trySend(c.signals, signal)
		}
	}
}

// begin starts an attempt to connect. It answers the peer's offer, or makes an offer if offer is empty.
func (s *signaller) begin(peer peering.NodeID, attempt uint32, offer string) {
	ticket, _ := s.validTicket()
	if ticket == nil || s.ctx.Err() != nil { // once ctx has ended, the ticket may belong to another principal's session
		return
	}

	// The silo has authenticated the peer, so there is no proof to check. The link lasts as long as this node's current ticket.
	l, err := s.admit(s.peerIdentity(peer, ticket, ticket.Last()))
	if err != nil {
		s.report("WebRTC", err)
		return
	}

	for id, c := range s.calls {
		if c.ctx.Err() != nil {
			delete(s.calls, id)
		}
	}

	c := &call{link: l, via: s, attempt: attempt, signals: make(chan peering.Signal, maxSignals)}
	s.calls[peer] = c
	s.workers.Go(func() {
		defer s.release(l)
		c.run(offer)
	})
}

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

// This file finds the other browsers of the principal, by signals that a silo passes on. Each session with a silo has one
// signaller, whose goroutine starts a call (call_js.go) for each peer and routes the peer's signals to that call.

// A node says hello to all when it has a session, and when it has lost a peer. It repeats that at growing intervals,
// because signals may be lost. Of two nodes that hear of each other, the one that leads makes the offer.
const firstHello, lastHello = 500 * time.Millisecond, 30 * time.Second

// maxSignals bounds the signals that wait: for the node, and for one attempt. More are dropped.
const maxSignals = 256

// transport is the browser's part of Peers.
type transport struct {
	options  map[string]any // of RTCPeerConnection
	attempts atomic.Uint32  // numbers the offers of this node
	lost     chan struct{}  // a call has ended; capacity 1, because one hello finds all peers again
	meetings []*meeting     // the oldest first; under mu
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

	p.options, p.lost = map[string]any{"iceServers": servers}, make(chan struct{}, 1)
	if len(servers) == 0 {
		return nil
	}

	// The constructor checks the servers, and contacts none.
	if err := script.Try(func() { js.Global().Get("RTCPeerConnection").New(p.options).Call("close") }); err != nil {
		return &ConfigError{
			"ICEServers",
			fmt.Sprintf("are refused by the browser (%v). Write stun:host:port, or turn:host:port with Username and Credential", err),
		}
	}

	return nil
}

// Addr returns the address at which the node listens. It is empty if it does not.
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

// attach begins to look for peers once the session has given a ticket.
func (p *Peers) attach(ctx context.Context, s *session.Session, ticketed <-chan struct{}) {
	if !p.config.WebRTC {
		return
	}

	heard := make(chan peering.Signal, maxSignals)
	s.HandleNotify(session.ServiceSignal, func(b []byte) error {
		signal, err := peering.DecodeSignal(b)
		if err == nil {
			trySend(heard, signal)
		}
		return err
	})

	p.workers.Go(func() {
		select {
		case <-ticketed:
			(&signaller{p, ctx, s, map[peering.NodeID]*call{}}).run(heard)
		case <-ctx.Done():
		}
	})
}

// trySend puts v into a channel unless that is full.
func trySend[T any](to chan<- T, v T) {
	select {
	case to <- v:
	default:
	}
}

func (s *signaller) run(heard <-chan peering.Signal) {
	hello := time.NewTimer(0)
	wait := firstHello
	defer hello.Stop()

	for s.ctx.Err() == nil {
		select {
		case <-s.ctx.Done():
		case signal := <-heard:
			s.hear(signal)
		case <-s.lost:
			wait = firstHello
			hello.Reset(wait)
		case <-hello.C:
			s.send(peering.Signal{Kind: peering.Hello})
			hello.Reset(wait)
			wait = backoff.Next(wait, lastHello)
		}
	}
}

func (s *signaller) send(signal peering.Signal) {
	signal.From = s.id
	if b := signal.Encode(); len(b) <= peering.MaxSignal {
		_ = s.session.Notify(s.ctx, session.ServiceSignal, session.Calls, b) // any signal may be lost
	}
}

// hear handles one signal. At a hello from a node without a link, this node makes an offer if it leads. Otherwise it answers
// a hello to all with a hello of its own, so that the other node makes the offer.
func (s *signaller) hear(signal peering.Signal) {
	peer := signal.From
	toAll := signal.To == peering.NodeID{}
	if peer == s.id || !toAll && signal.To != s.id {
		return
	}

	switch signal.Kind {
	case peering.Hello:
		switch {
		case s.linkTo(peer) != nil: // connected, or a call is under way
		case s.leads(peer):
			s.begin(peer, s.attempts.Add(1), "")
		case toAll:
			s.send(peering.Signal{Kind: peering.Hello, To: peer})
		}
	case peering.Offer:
		if !s.leads(peer) && signal.Body != "" {
			s.begin(peer, signal.Attempt, signal.Body)
		}
	case peering.Answer, peering.Candidate:
		if c := s.calls[peer]; c != nil && c.attempt == signal.Attempt {
			trySend(c.heard, signal)
		}
	}
}

// begin starts an attempt to connect. It answers the peer's offer, or makes one if that is empty.
func (s *signaller) begin(peer peering.NodeID, attempt uint32, offered string) {
	ticket, _ := s.validTicket()
	if ticket == nil || s.ctx.Err() != nil { // after ctx, the ticket may be that of another principal's session
		return
	}

	// The silo vouches for the peer, so there is no proof to check. The link lasts as long as this node's present ticket.
	l, err := s.admit(s.sibling(peer, ticket, ticket.Last()))
	if err != nil {
		s.report("WebRTC", err)
		return
	}

	for id, c := range s.calls {
		if c.ctx.Err() != nil {
			delete(s.calls, id)
		}
	}

	c := &call{link: l, via: s, attempt: attempt, heard: make(chan peering.Signal, maxSignals)}
	s.calls[peer] = c
	s.workers.Go(func() {
		defer s.release(l)
		c.run(offered)
	})
}

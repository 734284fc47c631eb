package gateway

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// Signals are the WebRTC offers, answers and candidates by which the devices of one principal connect to each other. The silo
// passes each signal to the principal's other sessions here, and through Peers.Relay to all other silos. Delivery is at most
// once. handleSignal runs on the session's reader goroutine, so it never blocks: each receiver has a queue, and a goroutine while
// the queue is not empty.

// Signals beyond these limits are dropped. Nodes try again. One connection needs about ten signals each way.
const (
	signalBurst       = 256 // signals that a node may send at once, and that may be queued for one node
	signalInterval    = 100 * time.Millisecond
	maxSignalSessions = 64 // of one principal on one silo
)

// signalSession is a node that may look for peers. It gets signals only after it has sent one.
type signalSession struct {
	node       *Guest
	spentUntil time.Time // the time until which its signals have used up its rate limit; only the session's reader uses it

	// Peers.mu guards these.
	id      peering.NodeID // zero until its first signal
	left    bool
	queue   [][]byte
	sending bool
}

// handleSignal handles a node's signal. An error ends its session.
func (p *Peers) handleSignal(from *signalSession, b []byte) error {
	signal, err := peering.DecodeSignal(b)
	if err != nil {
		return err
	}

	if from.allowSignal(time.Now()) && p.join(from, signal.From) {
		p.deliver(from.node.Principal, signal, b)
		// Relay also if the receiver has a session here: it may have abandoned that session and connected to another silo.
		p.Relay(append(appendSized(nil, from.node.Principal), b...))
	}

	return nil
}

// allowSignal counts a signal against the rate limit, and reports whether it may pass.
func (s *signalSession) allowSignal(now time.Time) bool {
	if s.spentUntil.Before(now) {
		s.spentUntil = now
	}

	if s.spentUntil.Sub(now) >= signalBurst*signalInterval {
		return false
	}

	s.spentUntil = s.spentUntil.Add(signalInterval)
	return true
}

// join registers a session at its first signal, and reports whether it may send under that id.
func (p *Peers) join(s *signalSession, id peering.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	principal := s.node.Principal
	if s.id == (peering.NodeID{}) && !s.left && len(p.signalSessions[principal]) < maxSignalSessions {
		if p.signalSessions == nil {
			p.signalSessions = map[string][]*signalSession{}
		}
		s.id, p.signalSessions[principal] = id, append(p.signalSessions[principal], s)
	}

	return s.id == id
}

func (p *Peers) leave(s *signalSession) {
	p.mu.Lock()
	defer p.mu.Unlock()

	s.left = true
	s.queue = nil
	principal := s.node.Principal
	if rest := slices.DeleteFunc(p.signalSessions[principal], func(o *signalSession) bool { return o == s }); len(rest) > 0 {
		p.signalSessions[principal] = rest
	} else {
		delete(p.signalSessions, principal)
	}
}

// Relayed handles a message that another silo passed to its Relay. The caller has made sure that a silo sent it.
func (p *Peers) Relayed(b []byte) {
	size, n := binary.Uvarint(b)
	if n <= 0 || size > uint64(len(b)-n) {
		return
	}

	principal, b := b[n:][:size], b[n:][size:]
	if signal, err := peering.DecodeSignal(b); err == nil {
		p.deliver(string(principal), signal, b)
	}
}

// deliver queues a signal for the nodes that it is meant for. It waits for none of them.
func (p *Peers) deliver(principal string, signal peering.Signal, encoded []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, s := range p.signalSessions[principal] {
		addressed := signal.To == s.id || signal.To == peering.NodeID{} && signal.From != s.id
		if !addressed || len(s.queue) == signalBurst {
			continue
		}

		s.queue = append(s.queue, encoded)
		if !s.sending {
			s.sending = true
			go p.forward(s) // ends when the queue is empty
		}
	}
}

func (p *Peers) forward(s *signalSession) {
	for dest := s.node.Session; ; {
		p.mu.Lock()
		if len(s.queue) == 0 {
			s.queue = nil
			s.sending = false
			p.mu.Unlock()
			return
		}
		b := s.queue[0]
		s.queue = s.queue[1:]
		p.mu.Unlock()

		_ = dest.Notify(dest.Context(), session.ServiceSignal, session.Calls, b) // it fails only when the session has ended
	}
}

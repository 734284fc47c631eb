package gateway

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// Signals are the WebRTC offers, answers and candidates by which the devices of one principal connect to each other. The
// silo passes each signal to the principal's other sessions here, and through Peers.Relay to all other silos. Delivery is at
// most once. signalled runs on the session's reader, so it never waits: each receiver has a queue, and a goroutine while
// that is not empty.

// Signals beyond these limits are dropped. Nodes try again. One connection takes some ten signals each way.
const (
	signalBurst       = 256 // that a guest may send at once, and that may wait for one
	signalsEvery      = 100 * time.Millisecond
	maxSignalSessions = 64 // of one principal on one silo
)

// signalSession is a guest that may look for peers. It gets signals only after it has sent one.
type signalSession struct {
	guest *Guest
	spent time.Time // until when its signals have used up its rate; only the session's reader uses it

	// Peers.mu guards these.
	id      peering.NodeID // zero until its first signal
	left    bool
	waiting [][]byte
	sending bool
}

// signalled takes a guest's signal. An error ends its session.
func (p *Peers) signalled(from *signalSession, b []byte) error {
	signal, err := peering.DecodeSignal(b)
	if err != nil {
		return err
	}

	if from.within(time.Now()) && p.join(from, signal.From) {
		p.deliver(from.guest.Principal, signal, b)
		// Relay also if the receiver has a session here: it may have given that one up, and be at another silo.
		p.Relay(append(appendSized(nil, from.guest.Principal), b...))
	}

	return nil
}

// within counts a signal against the rate, and says whether it may pass.
func (s *signalSession) within(now time.Time) bool {
	if s.spent.Before(now) {
		s.spent = now
	}

	if s.spent.Sub(now) >= signalBurst*signalsEvery {
		return false
	}

	s.spent = s.spent.Add(signalsEvery)
	return true
}

// join lists a session at its first signal, and says whether it may send under that id.
func (p *Peers) join(s *signalSession, id peering.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	principal := s.guest.Principal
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
	s.waiting = nil
	principal := s.guest.Principal
	if rest := slices.DeleteFunc(p.signalSessions[principal], func(o *signalSession) bool { return o == s }); len(rest) > 0 {
		p.signalSessions[principal] = rest
	} else {
		delete(p.signalSessions, principal)
	}
}

// Relayed takes what another silo has given to its Relay. The caller has made sure that a silo sent it.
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

// deliver queues a signal for the guests that it is meant for. It waits for none of them.
func (p *Peers) deliver(principal string, signal peering.Signal, encoded []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, s := range p.signalSessions[principal] {
		meant := signal.To == s.id || signal.To == peering.NodeID{} && signal.From != s.id
		if !meant || len(s.waiting) == signalBurst {
			continue
		}

		s.waiting = append(s.waiting, encoded)
		if !s.sending {
			s.sending = true
			go p.forward(s) // ends when nothing waits
		}
	}
}

func (p *Peers) forward(s *signalSession) {
	for to := s.guest.Session; ; {
		p.mu.Lock()
		if len(s.waiting) == 0 {
			s.waiting = nil
			s.sending = false
			p.mu.Unlock()
			return
		}
		b := s.waiting[0]
		s.waiting = s.waiting[1:]
		p.mu.Unlock()

		_ = to.Notify(to.Context(), session.ServiceSignal, session.Calls, b) // it fails only when the session has ended
	}
}

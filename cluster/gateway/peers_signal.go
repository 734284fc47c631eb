package gateway

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// Signals beyond these limits are dropped. Nodes try again. One connection takes some ten signals each way.
const (
	signalBurst   = 256 // that a guest may send at once, and that may wait for one
	signalsEvery  = 100 * time.Millisecond
	seekersAtMost = 64 // of one principal on one silo
)

// A seeker is a guest that may look for peers. It hears signals from when it has sent one.
type seeker struct {
	guest *Guest
	spent time.Time // until when its signals have used up its rate; of the session's reader

	// Peers.mu guards these.
	id      peering.NodeID // zero until its first signal
	left    bool
	waiting [][]byte
	sending bool
}

// signalled takes a guest's signal. An error ends its session.
func (p *Peers) signalled(from *seeker, b []byte) error {
	signal, err := peering.DecodeSignal(b)
	if err != nil {
		return err
	}
	if from.within(time.Now()) && p.join(from, signal.From) {
		p.deliver(from.guest.Principal, signal, b)
		// Also when the receiver seems to be here: that may be a session which it has given up.
		p.Relay(append(appendSized(nil, from.guest.Principal), b...))
	}
	return nil
}

// within counts a signal against the rate, and says whether it may pass.
func (s *seeker) within(now time.Time) bool {
	if s.spent.Before(now) {
		s.spent = now
	}
	if s.spent.Sub(now) >= signalBurst*signalsEvery {
		return false
	}
	s.spent = s.spent.Add(signalsEvery)
	return true
}

// join lists a seeker at its first signal, and says whether it may send under that id.
func (p *Peers) join(s *seeker, id peering.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	principal := s.guest.Principal
	if s.id == (peering.NodeID{}) && !s.left && len(p.seekers[principal]) < seekersAtMost {
		if p.seekers == nil {
			p.seekers = map[string][]*seeker{}
		}
		s.id, p.seekers[principal] = id, append(p.seekers[principal], s)
	}
	return s.id == id
}

func (p *Peers) leave(s *seeker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.left, s.waiting = true, nil
	principal := s.guest.Principal
	if rest := slices.DeleteFunc(p.seekers[principal], func(o *seeker) bool { return o == s }); len(rest) > 0 {
		p.seekers[principal] = rest
	} else {
		delete(p.seekers, principal)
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
	for _, s := range p.seekers[principal] {
		meant := signal.To == s.id || signal.To == peering.NodeID{} && signal.From != s.id
		if !meant || len(s.waiting) == signalBurst {
			continue
		}
		if s.waiting = append(s.waiting, encoded); !s.sending {
			s.sending = true
			go p.forward(s) // ends when nothing waits
		}
	}
}

func (p *Peers) forward(s *seeker) {
	for to := s.guest.Session; ; {
		p.mu.Lock()
		if len(s.waiting) == 0 {
			s.waiting, s.sending = nil, false
			p.mu.Unlock()
			return
		}
		b := s.waiting[0]
		s.waiting = s.waiting[1:]
		p.mu.Unlock()
		_ = to.Notify(to.Context(), session.ServiceSignal, session.Calls, b) // it fails only when the session has ended
	}
}

package session

import "time"

// beats is how often a session looks at its link within Config.Silence.
const beats = 4

// stuckBeats is for how many beats one write may wait. A slow link frees its buffers in large steps.
const stuckBeats = 6 * beats

// pulse notices a link that was cut. It counts beats and not time: a browser may run the timers of a hidden tab once a
// minute, and a laptop sleeps. Such a side stays connected, because its reader answers pings.
type pulse struct {
	timer          *time.Timer
	sent, received uint64 // at the last beat
	silent, stuck  int    // beats in a row
}

func (s *Session) beat() {
	if s.isDead() {
		s.end(ErrSilent, nil)
	}
}

// isDead does the work of one beat.
func (s *Session) isDead() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	p := &s.pulse
	sent, received := s.Bytes()
	p.silent++
	if received != p.received || s.handling.Load() {
		p.silent = 0
	}
	p.stuck++
	if sent != p.sent || !s.writing {
		p.stuck = 0
	}
	switch {
	case p.silent >= beats-1 || p.stuck >= stuckBeats:
		return true
	case p.silent > 0:
		s.say(kindPing)
	case sent == p.sent: // The other side's ping may wait behind all that it sends.
		s.say(kindPong)
	}
	p.sent, p.received = sent, received
	p.timer.Reset(s.config.Silence / beats)
	return false
}

// say sends a ping or a pong, unless one waits already. The caller holds mu.
func (s *Session) say(k kind) {
	if s.signal == nil && !s.ended {
		s.signal = &message{head: head{kind: k}}
		s.wake()
	}
}

package session

import "time"

// A timer calls onHeartbeatTimer at four equal intervals per Config.Silence, the timeout for detecting a broken connection. The
// session ends if nothing has arrived for three intervals, or a write has made no progress for stuckIntervals. After an interval
// in which nothing arrived, the session sends a ping. After an interval in which it received but did not send, it sends an
// unsolicited pong.

// checksPerSilence is how often a session checks its connection within Config.Silence.
const checksPerSilence = 4

// stuckIntervals is for how many intervals one write may wait. It is long, because a slow connection frees its send buffer only
// rarely, in large steps.
const stuckIntervals = 6 * checksPerSilence

// heartbeat detects a broken connection. It counts the timer's intervals, and not time: a browser may run the timers of a hidden
// tab once a minute, and a laptop sleeps. Such a side stays connected, because its reader answers pings.
type heartbeat struct {
	timer          *time.Timer
	sent, received uint64 // the byte counts when the timer last fired
	silent, stuck  int    // intervals in a row without a frame received, and without progress of the writer
}

func (s *Session) onHeartbeatTimer() {
	if s.isDead() {
		s.end(ErrSilent, nil)
	}
}

// isDead counts one interval, and reports whether the connection is dead. If not, it may queue a ping or a pong, and sets the timer
// again.
func (s *Session) isDead() bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		return false
	}

	p := &s.heartbeat
	sent, received := s.Bytes()
	p.silent++

	// While this side's reader is busy or paused, it cannot tell whether the other side is silent.
	if received != p.received || s.readerBusy.Load() {
		p.silent = 0
	}

	p.stuck++
	if sent != p.sent || !s.writing {
		p.stuck = 0
	}

	switch {
	case p.silent >= checksPerSilence-1 || p.stuck >= stuckIntervals:
		return true
	case p.silent > 0:
		s.sendUrgent(kindPing)
	case sent == p.sent: // The other side's ping may wait behind everything else that it is sending.
		s.sendUrgent(kindPong)
	}

	p.sent = sent
	p.received = received
	p.timer.Reset(s.config.Silence / checksPerSilence)

	return false
}

// sendUrgent sends a ping or a pong, unless one is already queued. The caller holds mu.
func (s *Session) sendUrgent(k kind) {
	if s.urgent == nil && !s.ended {
		s.urgent = &message{header: header{kind: k}}
		s.wake()
	}
}

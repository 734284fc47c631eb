package device

import "time"

// See doc.go for the terms that this file uses.

// session records whether the device has a session with a silo, and whether the silo answers. No state carries over from one
// session to the next.
type session struct {
	out   *outbox
	clock *clock
	vars  *variableTable

	number uint64 // identifies the session; 0 while there is none
	count  uint64 // how many sessions have begun

	epoch        uint64 // the cluster's restore epoch, from the silo's Welcome; see Mark
	capabilities Abilities
	aliveAt      int64  // when the session was last known to be alive
	stalled      string // why pushes are not being answered; "" while they are
}

// sleepThreshold is the gap between two ticks from which the device is assumed to have slept. Hidden browser tabs tick once a
// minute.
const sleepThreshold = int64(5 * time.Minute)

func (s *session) online() bool { return s.number != 0 }

func (s *session) begin(epoch uint64, capabilities Abilities, now int64) {
	s.count++
	s.number = s.count
	s.epoch = epoch
	s.capabilities = capabilities
	s.aliveAt = now
	s.stalled = ""
	s.out.wake()
}

func (s *session) end() {
	s.number = 0
	s.stalled = ""
	s.out.wake()
}

// received records that a message from the silo has just arrived.
func (s *session) received() { s.aliveAt = s.clock.now() }

// noteAlive records that the session has lasted until now. A device that has slept cannot know that until it receives a message
// from the silo.
func (s *session) noteAlive() {
	if now := s.clock.now(); now-s.aliveAt < sleepThreshold {
		s.aliveAt = now
	}
}

// stall records why pushes are not being answered. It reports whether they were answered until now.
func (s *session) stall(reason string) (newlyStalled bool) {
	newlyStalled = s.stalled == ""
	s.stalled = reason
	return newlyStalled
}

// resume records that a push was answered.
func (s *session) resume() { s.stalled = "" }

// isSubscribed reports whether the silo sends the changes of a variable.
func (s *session) isSubscribed(v *variable) bool {
	return s.online() && v.requested && !v.stale && v.fetch == 0
}

// serves reports whether a silo is connected, and nothing is known to keep the bases from staying up to date with it.
func (s *session) serves() bool { return s.online() && s.stalled == "" && len(s.vars.waiting) == 0 }

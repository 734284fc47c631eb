package device

import "time"

// session says whether the device has a session with a silo, and how that fares. Nothing of a session is resumed in the next.
type session struct {
	out   *outbox
	clock *clock
	vars  *variableTable

	number uint64 // tells sessions apart; 0 while there is none
	begun  uint64 // how many there have been

	era     uint64 // of the Welcome
	can     Abilities
	awake   int64  // when the session was last known to live
	stalled string // why hand-ins are not answered; "" while they are
}

// sleepTime is the pause between two ticks that means that the device has slept. Hidden tabs tick once a minute.
const sleepTime = int64(5 * time.Minute)

func (s *session) online() bool { return s.number != 0 }

func (s *session) begin(era uint64, can Abilities, now int64) {
	s.begun++
	s.number = s.begun
	s.era = era
	s.can = can
	s.awake = now
	s.stalled = ""
	s.out.wake()
}

func (s *session) end() {
	s.number = 0
	s.stalled = ""
	s.out.wake()
}

// heard notes that the silo has just spoken.
func (s *session) heard() { s.awake = s.clock.now() }

// stayAwake notes that the session has lasted until now. A device that has slept does not know that until the silo speaks.
func (s *session) stayAwake() {
	if now := s.clock.now(); now-s.awake < sleepTime {
		s.awake = now
	}
}

// stall notes why hand-ins are not answered. isNews says that they were answered until now.
func (s *session) stall(why string) (isNews bool) {
	isNews = s.stalled == ""
	s.stalled = why
	return isNews
}

// resume notes that a hand-in was answered.
func (s *session) resume() { s.stalled = "" }

// follows says whether the silo sends the changes of a variable.
func (s *session) follows(v *variable) bool {
	return s.online() && v.asked && !v.stale && v.fetch == 0
}

// serves says that there is a silo, and that nothing is known to keep the bases from following it.
func (s *session) serves() bool { return s.online() && s.stalled == "" && len(s.vars.waiting) == 0 }

package device

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// The machine adds an offset to the device's clock. It measures the offset when a session begins, and checks it when the clock
// has jumped, and every few minutes. Without a silo it goes by Config.Steady.

const (
	// leastJump is the smallest jump of the clock that is noticed. Two jumps that differ by less than sameJump are equal.
	leastJump, sameJump = int64(250 * time.Millisecond), int64(time.Second)
	// askTime is how often a silo is asked for the time.
	askTime = int64(5 * time.Minute)
)

// clock is what the machine has seen of the device's clock.
type clock struct {
	last   int64 // the last reading
	lead   int64 // of that over Config.Steady
	jumped int64 // the last jump forward that was taken for sleep
	unsure int64 // all the time since the last contact that Config.Steady has not counted

	wasAhead bool // a jump forward was taken back since the last contact
}

// timing is a part of a link.
type timing struct {
	asked  int64 // the device's clock at the last question
	asking bool  // it has no answer. Silos of earlier releases give none
	jumped bool  // the clock has jumped since
}

func abs(n int64) int64 { return max(n, -n) }

// Now is the device's clock, corrected by that of the silos.
func (m *Machine) Now() int64 {
	now := m.readClock()
	return now + m.meta.offset
}

// Offset is that correction.
func (m *Machine) Offset() time.Duration { return time.Duration(m.meta.offset) }

// readClock returns the device's clock, and notices if it has jumped.
func (m *Machine) readClock() int64 {
	if m.config.Steady == nil {
		m.clock.last = m.config.Now()
		return m.clock.last
	}
	steady := m.config.Steady() // first: a pause between the two then looks like a jump forward, which the next reading takes back
	now := m.config.Now()
	by := now - steady - m.clock.lead
	if m.clock.last, m.clock.lead = now, now-steady; abs(by) >= leastJump && !m.config.faults.fixedOffset.On() {
		m.jump(by)
	}
	return now
}

// jump follows a jump of the clock. One forward may be sleep, which Config.Steady does not count. So only a silo can tell,
// unless the jump just makes up for the offset.
func (m *Machine) jump(by int64) {
	offset := m.meta.offset
	switch {
	case abs(by+m.clock.jumped) < sameJump:
		m.clock.jumped, m.clock.unsure = 0, max(0, m.clock.unsure+by)
	case by < 0: // what goes beyond the offset may take back jumps forward
		undone := min(max(0, -by+min(m.meta.offset, 0)), m.clock.unsure)
		m.clock.unsure -= undone
		m.setOffset(m.meta.offset - by - undone)
	case abs(by-m.meta.offset) < sameJump:
		m.setOffset(m.meta.offset - by)
	default:
		m.clock.jumped, m.clock.unsure = by, m.clock.unsure+by
	}
	m.clock.wasAhead = m.clock.wasAhead || offset-m.meta.offset-by > int64(crdt.DefaultMaxDrift)
	if m.silo != nil {
		m.silo.timing.jumped = true
	}
}

func (m *Machine) setOffset(offset int64) {
	if m.meta.offset != offset {
		m.meta.offset = offset
		m.storeMeta()
	}
}

// startClock drops the offset if the clock was set right while the store was closed: with the offset it would be before the
// last contact, and without it is not.
func (m *Machine) startClock() {
	now := m.config.Now()
	if m.config.Steady != nil {
		m.clock.lead = now - m.config.Steady()
	}
	if now >= m.meta.contact && now+m.meta.offset < m.meta.contact-sameJump {
		m.meta.offset = 0
	}
	m.clock.unsure = max(0, now+m.meta.offset-m.meta.contact)
}

// checkClock asks the silo for the time, if that was due at the last reading.
func (m *Machine) checkClock() {
	now := m.clock.last
	if l := m.silo; l != nil && !l.timing.asking && (l.timing.jumped || now-l.timing.asked >= askTime) {
		l.timing = timing{asked: now, asking: true}
		m.send(Silo, Message{AskTime: true})
	}
}

// told takes the silo's answer. The silo has read its clock between question and answer, so a slow link only makes the check
// less strict.
func (m *Machine) told(silo int64) {
	now, t := m.readClock(), &m.silo.timing
	if t.asking && !t.jumped {
		m.setClock(silo, max(silo-now, min(m.meta.offset, silo-t.asked)))
	}
	t.asking = false
}

// setClock takes the offset that was measured at a contact with a silo.
func (m *Machine) setClock(contact, offset int64) {
	if m.clock.wasAhead || m.meta.offset-offset > int64(crdt.DefaultMaxDrift) {
		m.doubtDates(m.meta.contact)
	}
	m.meta.contact, m.clock.jumped, m.clock.unsure, m.clock.wasAhead = contact, 0, 0, false
	for _, p := range m.peers {
		p.vouches = 0
	}
	m.setOffset(offset)
}

package device

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// All times are in nanoseconds. The corrected time is Config.Now plus meta.offset. Config.Steady never jumps, so a change of
// the difference between the two clocks (lead) shows a jump: somebody has set the clock, or the device has slept. A jump
// back is never sleep, so as a rule the offset makes up for it. A jump forward may be either, so as a rule the corrected
// time follows it, and unsure notes by how much that time may be ahead. clock.jump has the exceptions. dates.go uses unsure
// to judge the timestamps of writes. A silo's time sets the offset, and clears unsure.

// clock is the device's clock, corrected by an offset to that of the silos. It measures the offset when a session begins, and checks
// it when the device's clock has jumped, and every few minutes. Without a silo it notices jumps by Config.Steady. It also counts ticks.
type clock struct {
	config *Config
	out    *outbox
	meta   *metaRecord

	ticks  int   // calls of Machine.Tick
	last   int64 // the last reading of Config.Now
	lead   int64 // that reading less Config.Steady. It changes when the clock jumps
	jumped int64 // the size of the last jump forward that was taken for sleep
	unsure int64 // all the time since the last contact that Config.Steady has not counted

	wasAhead bool // a jump forward was taken back since the last contact
	question timeQuestion
}

// timeQuestion is the last question for the time in this session.
type timeQuestion struct {
	asked  int64 // the device's clock then
	asking bool  // it has no answer. Silos of earlier releases give none
	jumped bool  // the clock has jumped since
}

const (
	// leastJump is the smallest jump of the clock that is noticed. Two jumps that differ by less than sameJump are equal.
	leastJump, sameJump = int64(250 * time.Millisecond), int64(time.Second)
	// askTime is how often a silo is asked for the time.
	askTime = int64(5 * time.Minute)
)

func abs(n int64) int64 { return max(n, -n) }

// Now is the device's clock, corrected by that of the silos.
func (m *Machine) Now() int64 { return m.clock.now() }

// Offset is that correction.
func (m *Machine) Offset() time.Duration { return time.Duration(m.meta.offset) }

// setClock takes the offset that was measured at a contact with a silo.
func (m *Machine) setClock(contact, offset int64) {
	if m.clock.hasBeenAhead(offset) {
		m.doubtDates(m.meta.contact)
	}
	m.peers.forgetClocks()
	m.clock.set(contact, offset)
}

func (c *clock) tick() { c.ticks++ }

// now is [Machine.Now].
func (c *clock) now() int64 {
	reading := c.read() // first, because it may change the offset
	return reading + c.meta.offset
}

// tooOld says whether what a silo has confirmed at some time must not be shown any more.
func (c *clock) tooOld(confirmed int64) bool { return c.now()-confirmed > int64(c.config.Keep) }

// read returns the device's clock, and notices if it has jumped.
func (c *clock) read() int64 {
	if c.config.Steady == nil {
		c.last = c.config.Now()
		return c.last
	}

	steady := c.config.Steady() // first: a pause between the two then looks like a jump forward, which the next reading takes back
	now := c.config.Now()
	by := now - steady - c.lead
	c.last = now
	c.lead = now - steady

	if abs(by) >= leastJump && !c.config.faults.fixedOffset.On() {
		c.jump(by)
	}

	return now
}

// jump corrects the offset after the device's clock has jumped. A jump forward may be sleep, which Config.Steady does not
// count, and only a silo can tell. So it is added to unsure and leaves the offset alone, unless it is as large as the
// offset: then somebody has set the clock right.
func (c *clock) jump(by int64) {
	offset := c.meta.offset
	switch {
	case abs(by+c.jumped) < sameJump: // it takes back the last jump forward
		c.jumped = 0
		c.unsure = max(0, c.unsure+by)
	case by < 0: // what goes beyond the offset may take back jumps forward
		undone := min(max(0, -by+min(c.meta.offset, 0)), c.unsure)
		c.unsure -= undone
		c.setOffset(c.meta.offset - by - undone)
	case abs(by-c.meta.offset) < sameJump: // the clock was behind, and has been set right
		c.setOffset(c.meta.offset - by)
	default:
		c.jumped = by
		c.unsure = c.unsure + by
	}

	// The corrected time has gone back by more than the drift that the ledger allows, so writes may have been dated in the
	// future.
	c.wasAhead = c.wasAhead || offset-c.meta.offset-by > int64(crdt.DefaultMaxDrift)
	c.question.jumped = true
}

func (c *clock) setOffset(offset int64) {
	if c.meta.offset != offset {
		c.meta.offset = offset
		c.meta.store()
	}
}

// start runs when the store is opened. It drops the offset if the clock was set right while the store was closed. The sign
// of that is a corrected time before the last contact, while the uncorrected time is not.
func (c *clock) start() {
	now := c.config.Now()
	if c.config.Steady != nil {
		c.lead = now - c.config.Steady()
	}
	if now >= c.meta.contact && now+c.meta.offset < c.meta.contact-sameJump {
		c.meta.offset = 0
	}

	c.unsure = max(0, now+c.meta.offset-c.meta.contact)
}

// beginSession counts the silo's Welcome, which has come at a reading of the clock, as an answer.
func (c *clock) beginSession(reading int64) { c.question = timeQuestion{asked: reading} }

// endSession stores when the session was last known to live.
func (c *clock) endSession(contact int64) {
	c.meta.contact = contact
	c.meta.store()
}

// askIfDue asks the silo for the time, if that was due at the last reading.
func (c *clock) askIfDue() {
	if q := c.question; !q.asking && (q.jumped || c.last-q.asked >= askTime) {
		c.question = timeQuestion{asked: c.last, asking: true}
		c.out.send(Silo, Message{AskTime: true})
	}
}

// answered takes the silo's answer to AskTime. The silo has read its clock between question and answer, which gives a range
// of possible offsets. answered returns the one that is nearest to the present offset, so a slow link only makes the check
// less strict. valid is false if no question was open, or if the clock has jumped since the question.
func (c *clock) answered(silo int64) (offset int64, valid bool) {
	now := c.read()
	q := &c.question
	valid = q.asking && !q.jumped
	q.asking = false
	return max(silo-now, min(c.meta.offset, silo-q.asked)), valid
}

// hasBeenAhead says whether the clock has been too far ahead since the last contact, if the offset that was just measured is right.
func (c *clock) hasBeenAhead(offset int64) bool {
	return c.wasAhead || c.meta.offset-offset > int64(crdt.DefaultMaxDrift)
}

// set takes an offset that was measured at a contact.
func (c *clock) set(contact, offset int64) {
	c.meta.contact, c.jumped, c.unsure, c.wasAhead = contact, 0, 0, false
	c.setOffset(offset)
}

package device

import (
	"time"

	"github.com/martinelli-go/martinelli/crdt"
)

// All times are in nanoseconds. The corrected time is Config.Now plus meta.offset, the measured difference from the silos' clock.
// Config.Steady never jumps, so a change in the difference between the two clocks (skew) reveals a jump: somebody has set the
// clock, or the device has slept. A backward jump is never sleep, so the offset usually compensates for it. A forward jump may be
// either, so the corrected time usually follows it, and uncertainty records by how much that time may be ahead. See
// clock.handleJump for the exceptions. change_timestamps.go uses uncertainty to check the timestamps of writes. Whenever a silo
// tells the device its time, the device sets the offset, clears uncertainty, and records the time of that contact.

// clock is the device's clock, corrected by its offset from the silos' clock. It measures the offset when a session begins, and
// checks it every few minutes and after the device's clock has jumped. Without a silo it detects jumps by means of Config.Steady.
// It also counts ticks.
type clock struct {
	config *Config
	out    *outbox
	meta   *metaRecord

	ticks       int   // calls of Machine.Tick
	last        int64 // the last reading of Config.Now
	skew        int64 // that reading minus Config.Steady; it changes when the clock jumps
	lastJump    int64 // the size of the last forward jump that was assumed to be sleep
	uncertainty int64 // the time since the last contact that Config.Steady has not counted

	wasAhead bool // a forward jump has been undone since the last contact
	request  timeRequest
}

// timeRequest is the last request for the silo's time in this session.
type timeRequest struct {
	sentAt  int64 // the device's clock when the request was sent
	pending bool  // no answer has arrived; silos of earlier releases send none
	jumped  bool  // the clock has jumped since the request
}

const (
	// minJump is the smallest clock jump that is detected. Two jumps that differ by less than jumpTolerance count as equal.
	minJump, jumpTolerance = int64(250 * time.Millisecond), int64(time.Second)
	// timeSyncInterval is how often a silo is asked for the time.
	timeSyncInterval = int64(5 * time.Minute)
)

func abs(n int64) int64 { return max(n, -n) }

// Now returns the device's time, corrected to match the silos' clock.
func (m *Machine) Now() int64 { return m.clock.now() }

// Offset returns the correction that Now applies.
func (m *Machine) Offset() time.Duration { return time.Duration(m.meta.offset) }

// setClock applies the offset that was measured during a contact with a silo.
func (m *Machine) setClock(contact, offset int64) {
	if m.clock.hasBeenAhead(offset) {
		m.markFutureWrites(m.meta.contact)
	}
	m.peers.forgetClocks()
	m.clock.set(contact, offset)
}

func (c *clock) tick() { c.ticks++ }

// now implements [Machine.Now].
func (c *clock) now() int64 {
	reading := c.read() // first, because it may change the offset
	return reading + c.meta.offset
}

// tooOld reports whether data is too old to be shown, given when a silo last authorized the device to read it.
func (c *clock) tooOld(authorizedAt int64) bool { return c.now()-authorizedAt > int64(c.config.Keep) }

// read returns the device's uncorrected time, and detects whether the clock has jumped.
func (c *clock) read() int64 {
	if c.config.Steady == nil {
		c.last = c.config.Now()
		return c.last
	}

	steady := c.config.Steady() // read first: a delay between the two readings then looks like a forward jump, which the next call undoes
	now := c.config.Now()
	jump := now - steady - c.skew
	c.last = now
	c.skew = now - steady

	if abs(jump) >= minJump && !c.config.faults.fixedOffset.On() {
		c.handleJump(jump)
	}

	return now
}

// handleJump corrects the offset after the device's clock has jumped. A forward jump may be sleep, which Config.Steady does not
// count, and only a silo can tell the difference. So the jump is added to uncertainty and leaves the offset unchanged, unless it
// is as large as the offset, in which case somebody has corrected the clock.
func (c *clock) handleJump(jump int64) {
	offset := c.meta.offset
	switch {
	case abs(jump+c.lastJump) < jumpTolerance: // this jump undoes the last forward jump
		c.lastJump = 0
		c.uncertainty = max(0, c.uncertainty+jump)
	case jump < 0: // the part that exceeds the offset may undo earlier forward jumps
		undone := min(max(0, -jump+min(c.meta.offset, 0)), c.uncertainty)
		c.uncertainty -= undone
		c.setOffset(c.meta.offset - jump - undone)
	case abs(jump-c.meta.offset) < jumpTolerance: // the clock was behind, and has been corrected
		c.setOffset(c.meta.offset - jump)
	default:
		c.lastJump = jump
		c.uncertainty = c.uncertainty + jump
	}

	// The corrected time has gone back by more than the drift that the ledger allows, so writes may have timestamps in the
	// future.
	c.wasAhead = c.wasAhead || offset-c.meta.offset-jump > int64(crdt.DefaultMaxDrift)
	c.request.jumped = true
}

func (c *clock) setOffset(offset int64) {
	if c.meta.offset != offset {
		c.meta.offset = offset
		c.meta.store()
	}
}

// start runs when the store is opened. It drops the offset if the clock was corrected while the store was closed. It detects that
// case by a corrected time that is before the last contact, while the uncorrected time is not.
func (c *clock) start() {
	now := c.config.Now()
	if c.config.Steady != nil {
		c.skew = now - c.config.Steady()
	}
	if now >= c.meta.contact && now+c.meta.offset < c.meta.contact-jumpTolerance {
		c.meta.offset = 0
	}

	c.uncertainty = max(0, now+c.meta.offset-c.meta.contact)
}

// beginSession treats the silo's Welcome, which arrived at the given clock reading, as the answer to a time request.
func (c *clock) beginSession(reading int64) { c.request = timeRequest{sentAt: reading} }

// endSession stores when the session was last known to be alive.
func (c *clock) endSession(contact int64) {
	c.meta.contact = contact
	c.meta.store()
}

// askIfDue asks the silo for the time, if a request was due at the last reading.
func (c *clock) askIfDue() {
	if q := c.request; !q.pending && (q.jumped || c.last-q.sentAt >= timeSyncInterval) {
		c.request = timeRequest{sentAt: c.last, pending: true}
		c.out.send(Silo, Message{AskTime: true})
	}
}

// handleTimeAnswer handles the silo's answer to AskTime. The silo read its clock between the request and the answer, which gives
// a range of possible offsets. The result is the offset in that range that is nearest to the current one, so a slow link only
// makes the check less strict. valid is false if no request was pending, or if the clock has jumped since the request.
func (c *clock) handleTimeAnswer(siloTime int64) (offset int64, valid bool) {
	now := c.read()
	q := &c.request
	valid = q.pending && !q.jumped
	q.pending = false
	return max(siloTime-now, min(c.meta.offset, siloTime-q.sentAt)), valid
}

// hasBeenAhead reports whether the clock has been too far ahead since the last contact, assuming that the newly measured offset
// is correct.
func (c *clock) hasBeenAhead(offset int64) bool {
	return c.wasAhead || c.meta.offset-offset > int64(crdt.DefaultMaxDrift)
}

// set records an offset that was measured during a contact with a silo.
func (c *clock) set(contact, offset int64) {
	c.meta.contact, c.lastJump, c.uncertainty, c.wasAhead = contact, 0, 0, false
	c.setOffset(offset)
}

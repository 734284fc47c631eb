package membership

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// clock is the clock that leases are measured on. It counts the time in which the machine was suspended, and costs no more
// than time.Now.
//
// The boot clock counts suspension, but costs a system call. time.Now reads the monotonic clock, which does not count it,
// together with the wall clock, which does. So read compares these two. If the wall clock has moved against the monotonic
// one by more than jump, the machine may have been suspended, or somebody has set the clock. Only then does it ask the boot
// clock.
type clock struct {
	start time.Time
	now   func() time.Time
	boot  func() (time.Duration, bool) // false where there is no such clock
	last  atomic.Pointer[reading]
}

// reading has the offsets of the other two clocks from the monotonic one, at the last look.
type reading struct {
	wall time.Duration // wall minus process's time
	boot time.Duration // what is to be added to the process's time
}

// jump is how far the wall may move against the process's time, between two readings, without a look at the
// clock that counts suspension. What is missed is a hundredth of a lease.
const jump = 20 * time.Millisecond

// LeaseClock is the clock of a silo. Silos in memory are in one process, and may be in a test that has a time
// of its own: they take the process's. During an idle period it stands still for all of them at once.
func LeaseClock(inMemory *idle.Clock) func() time.Duration {
	if inMemory != nil {
		return newClock(inMemory.Now, func() (time.Duration, bool) { return 0, false }).read
	}
	return newClock(time.Now, bootTime).read
}

func newClock(now func() time.Time, boot func() (time.Duration, bool)) *clock {
	c := &clock{start: now(), now: now, boot: boot}
	c.look()
	return c
}

// look takes a new reading. The monotonic clock and the boot clock must be read at one moment. Time that passes between the
// two would count twice until the next look. The clock would go back then, and an earlier lease would last longer. So look
// tries until both reads are within together.
func (c *clock) look() *reading {
	var r *reading
	for least, tries := time.Duration(math.MaxInt64), 0; least > together && tries < lookTries; tries++ {
		t := c.now()
		boot, ok := c.boot()
		took := c.now().Sub(t)
		if took >= least {
			continue
		}

		least = took
		passed := t.Sub(c.start)
		r = &reading{wall: time.Duration(t.UnixNano()) - passed}
		if ok {
			r.boot = boot - passed
		}
	}

	// Concurrent looks differ by together at most, so it does not matter which is stored last.
	c.last.Store(r)
	return r
}

const (
	together  = time.Millisecond
	lookTries = 100 // as many interruptions in a row, each within some microseconds, are not met
)

func (c *clock) read() time.Duration {
	t := c.now()
	passed := t.Sub(c.start)
	r := c.last.Load()
	if moved := time.Duration(t.UnixNano()) - passed - r.wall; moved > jump || moved < -jump {
		r = c.look()
	}

	return passed + r.boot
}

package membership

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/idle"
)

// clock is the clock on which leases are measured. It includes the time during which the machine was suspended, and costs no more
// than time.Now.
//
// The boot clock includes suspension, but costs a system call. time.Now reads both the monotonic clock, which excludes
// suspension, and the wall clock, which includes it. So read compares these two. If the wall clock has moved relative to the
// monotonic clock by more than maxWallJump, the machine may have been suspended, or the clock may have been set. Only then does
// read query the boot clock.
type clock struct {
	start time.Time
	now   func() time.Time
	boot  func() (time.Duration, bool) // returns false on systems without a boot clock
	last  atomic.Pointer[calibration]
}

// calibration holds the offsets of the wall clock and the boot clock from the monotonic clock, as last measured.
type calibration struct {
	wall time.Duration // the wall time minus the process's monotonic time
	boot time.Duration // the offset to add to the process's monotonic time
}

// maxWallJump is how far the wall clock may move relative to the monotonic clock before the boot clock is read again. A
// suspension that goes unnoticed is at most a hundredth of a lease.
const maxWallJump = 20 * time.Millisecond

// LeaseClock returns the clock on which a silo measures leases. In-memory silos share one process, and may run in a test with
// simulated time, so they use the process's clock. While such a test skips idle time, that clock stands still for all of them at once.
func LeaseClock(inMemory *idle.Clock) func() time.Duration {
	if inMemory != nil {
		return newClock(inMemory.Now, func() (time.Duration, bool) { return 0, false }).read
	}
	return newClock(time.Now, bootTime).read
}

func newClock(now func() time.Time, boot func() (time.Duration, bool)) *clock {
	c := &clock{start: now(), now: now, boot: boot}
	c.calibrate()
	return c
}

// calibrate measures the offsets again. The monotonic clock and the boot clock must be read at the same moment. Time that passes
// between the two reads would count twice until the next calibration. The clock would then go backwards, and an earlier lease
// would last longer. So calibrate retries until both reads are within maxReadGap.
func (c *clock) calibrate() *calibration {
	var r *calibration
	for smallestGap, attempts := time.Duration(math.MaxInt64), 0; smallestGap > maxReadGap && attempts < maxCalibrationAttempts; attempts++ {
		t := c.now()
		boot, ok := c.boot()
		gap := c.now().Sub(t)
		if gap >= smallestGap {
			continue
		}

		smallestGap = gap
		elapsed := t.Sub(c.start)
		r = &calibration{wall: time.Duration(t.UnixNano()) - elapsed}
		if ok {
			r.boot = boot - elapsed
		}
	}

	// Concurrent calibrations differ by at most maxReadGap, so it does not matter which is stored last.
	c.last.Store(r)
	return r
}

const (
	maxReadGap             = time.Millisecond
	maxCalibrationAttempts = 100 // this many interruptions in a row, each within a few microseconds, do not occur in practice
)

func (c *clock) read() time.Duration {
	t := c.now()
	elapsed := t.Sub(c.start)
	r := c.last.Load()
	if drift := time.Duration(t.UnixNano()) - elapsed - r.wall; drift > maxWallJump || drift < -maxWallJump {
		r = c.calibrate()
	}

	return elapsed + r.boot
}

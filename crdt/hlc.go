package crdt

import (
	"fmt"
	"math"
	"time"
)

// DefaultMaxDrift is the MaxDrift of an HLC that sets none. It suits clocks that are synchronised by NTP.
const DefaultMaxDrift = time.Second

// HLC is a hybrid logical clock. It generates timestamps for last-writer-wins types, in nanoseconds since 1970. If the wall clock
// has moved forward, it returns the wall clock's time, and otherwise its last timestamp plus one. So a write wins over everything
// that its writer has seen.
//
// A clock that is far ahead would win over all other writers until they reach its time, and drag every other HLC along. So an HLC
// refuses a timestamp that is more than MaxDrift ahead of the wall clock, regardless of its origin, with *ClockDrift. It reads no
// clock: the caller passes the wall clock's time as the argument wall, in nanoseconds since 1970.
//
// After a restart, timestamps must be above all earlier ones. Store the HLC with Append, or restart with Last set to the largest
// timestamp in the state. The zero HLC is ready for use. It is not safe for concurrent use. Every operation costs O(1).
//
// See "Logical Physical Clocks" (Kulkarni, Demirbas, Madappa, Avva, Leone, OPODIS 2014); the counter is folded into
// the nanoseconds.
type HLC struct {
	// MaxDrift is how far a timestamp may be ahead of wall. If it is 0 or less, DefaultMaxDrift is used. Choose it well
	// above the difference between honest clocks, and above their resolution. Choose it far below the time for which
	// a wrong write may win.
	MaxDrift time.Duration
	// Last is the largest timestamp that was generated or observed. It is 0 at first, so no timestamp is before 1970.
	Last int64
}

// ClockDrift means that a timestamp is too far ahead of the clock.
type ClockDrift struct {
	// Timestamp is the refused timestamp, and Wall is the clock with which it was compared. Both are in nanoseconds
	// since 1970.
	Timestamp, Wall int64
	// MaxDrift is how far ahead the timestamp was allowed to be.
	MaxDrift time.Duration
	// Local reports whether this HLC would have had to generate the timestamp itself, because its own wall clock went backwards.
	// Otherwise the timestamp came from elsewhere.
	Local bool
}

// Error says whose clock is wrong, by how much, and what to do.
func (e *ClockDrift) Error() string {
	ahead := time.Duration(math.MaxInt64)
	if e.Wall >= 0 || e.Timestamp <= math.MaxInt64+e.Wall {
		ahead = time.Duration(e.Timestamp - e.Wall)
	}

	if e.Local {
		return fmt.Sprintf("crdt: this clock is %v behind timestamps that it has generated or observed, allowed are %v: set the clock",
			ahead, e.MaxDrift)
	}

	return fmt.Sprintf("crdt: timestamp %d is %v ahead of this clock, allowed are %v: set the clock that made it, or this one",
		e.Timestamp, ahead, e.MaxDrift)
}

// Check returns *ClockDrift if ts is more than MaxDrift ahead of wall. It changes nothing. Before you join a state
// from elsewhere, check its largest timestamp, and do not join the state if Check fails.
func (c *HLC) Check(wall, ts int64) error {
	if c.within(wall, ts) {
		return nil
	}
	return &ClockDrift{Timestamp: ts, Wall: wall, MaxDrift: c.drift()}
}

func (c *HLC) drift() time.Duration {
	if c.MaxDrift > 0 {
		return c.MaxDrift
	}
	return DefaultMaxDrift
}

func (c *HLC) within(wall, ts int64) bool {
	drift := int64(c.drift())
	return wall > math.MaxInt64-drift || ts <= wall+drift
}

// Now returns a timestamp for a write: the later of wall and Last + 1. If the clock went back, this may be more than
// MaxDrift ahead of wall. Now then returns *ClockDrift and changes nothing. Wait for the clock, or set it.
func (c *HLC) Now(wall int64) (int64, error) {
	ts := nextStamp(wall, c.Last)
	if !c.within(wall, ts) || ts == c.Last {
		return 0, &ClockDrift{Timestamp: ts, Wall: wall, MaxDrift: c.drift(), Local: true}
	}

	c.Last = ts
	return ts, nil
}

// Observe records a timestamp from elsewhere, so that later writes win over it. If Check fails, it returns
// *ClockDrift and changes nothing.
func (c *HLC) Observe(wall, ts int64) error {
	if err := c.Check(wall, ts); err != nil {
		return err
	}
	c.Last = max(c.Last, ts)
	return nil
}

// Append appends the encoding of Last, message HLC of crdt.proto. MaxDrift is configuration, and is not encoded.
func (c *HLC) Append(b []byte) []byte { return appendUint(appendVersion(b), 2, zigzag(c.Last)) }

// DecodeHLC decodes an HLC from all of b. Its MaxDrift is not set. Invalid input returns a *DecodeError.
func DecodeHLC(b []byte) (HLC, error) {
	n, err := decodeNumber("HLC", b)
	return HLC{Last: unzigzag(n)}, err
}

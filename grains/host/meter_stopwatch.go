package host

import (
	"context"
	"sync"
	"time"
)

// stopwatch adds up the time in which a turn runs its method's own code. It excludes the waits for locks, commits and other
// grains: mayContinue pauses it at the beginning of each operation, and it is restarted where an operation returns to the method.
// Only the Meter reads the result, so a missing pause or restart can do no more than distort an estimate.
//
// It measures elapsed time, so a method that sleeps or waits for I/O counts as busy. The CPU clock of a thread would be less
// accurate: goroutines change threads, and reading that clock takes longer than most intervals.
//
// Its methods accept a nil receiver, which stands for a call that is not timed.
type stopwatch struct {
	kind *kindMeter

	mu    sync.Mutex // the method may have several goroutines
	start time.Time  // the start of the running interval; zero while the stopwatch is paused
	spent time.Duration
}

// stopwatchOf returns the stopwatch of a turn, or nil. The turn may be nil.
func stopwatchOf(t *turn) *stopwatch {
	if t == nil || !t.flags.has(isTimed) {
		return nil
	}

	return t.transactions().watch
}

// stopwatchIn returns the stopwatch of ctx's turn at an activation, or nil.
func stopwatchIn(ctx context.Context, a *activation) *stopwatch {
	if meter := a.host.Meter; meter == nil || !meter.on.Load() || meter.kinds[a.kind] == nil {
		return nil
	}

	return stopwatchOf(turnOf(ctx))
}

// restart begins an interval. If one is running, it was a wait, and is not counted.
func (s *stopwatch) restart() {
	if s != nil {
		s.set(time.Now())
	}
}

// discard ends the running interval without counting it.
func (s *stopwatch) discard() {
	if s != nil {
		s.set(time.Time{})
	}
}

// pause counts the running interval, if there is one.
func (s *stopwatch) pause() {
	if s != nil {
		s.stop()
	}
}

// finish gives the result to the meter.
func (s *stopwatch) finish() {
	if s != nil {
		s.kind.add(s.stop())
	}
}

func (s *stopwatch) set(start time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.start = start
}

// stop returns the total so far.
func (s *stopwatch) stop() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.start.IsZero() {
		s.spent += time.Since(s.start)
		s.start = time.Time{}
	}

	return s.spent
}

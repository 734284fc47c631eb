package graintest

import "time"

// maxRealWait is the maximum real time that Advance may take.
const maxRealWait = time.Minute

// Advance lets d pass. Everything that is due in that period happens in order and on schedule: reminders, sagas, durable calls,
// timers, the collection of idle grains, and the timers of the test itself. Other goroutines may use the cluster meanwhile.
//
// Under testing/synctest it is equivalent to time.Sleep at a fraction of the cost, because idle silos skip their heartbeats. The
// cost depends on what happens, not on d. Outside of synctest, the clock that grains read cannot be set. Advance therefore takes
// d of real time there, and fails the test if d is more than a minute.
//
// Idle grains are deactivated, and the others keep their in-memory state. References, watches and devices stay usable. Work that
// is due at the very end may not have finished. Under synctest, the following cost CPU time:
//
//   - After a write, such as a reminder tick, a saga step or an attempt of a durable call, the silos run without skipping until a
//     second after the last resulting write. That costs some tens of milliseconds. Writes every few seconds cost as much as
//     time.Sleep.
//   - When a fault begins or ends, the silos run without skipping for 15 seconds, so that they elect leaders and move grains as
//     usual.
//   - A device, a Watch of a variable, a process, a Bind, and a partitioned silo with a due reminder keep polling every few
//     seconds. That costs up to several seconds per simulated day.
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	switch {
	case d < 0:
		c.t.Fatalf("Advance(%v): time cannot go back", d)
	case isSimulated():
		c.network.Advance(d)
	case d > maxRealWait:
		c.t.Fatalf("Advance(%v) would take that long: start the cluster inside synctest.Test, where time is simulated", d)
	default:
		time.Sleep(d)
	}
}

// isSimulated reports whether the caller runs under testing/synctest, which has no function for this purpose. Times under
// synctest have no monotonic reading, so Round has nothing to strip.
func isSimulated() bool {
	now := time.Now()
	return now == now.Round(0)
}

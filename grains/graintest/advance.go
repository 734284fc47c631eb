package graintest

import "time"

// longestWait is the most real time that Advance takes.
const longestWait = time.Minute

// Advance lets d pass. All that is due meanwhile happens in order and at its time: reminders, sagas, durable calls, timers,
// the collection of idle grains, and the timers of the test itself. Other goroutines may use the cluster meanwhile.
//
// Under testing/synctest it is time.Sleep at a fraction of the cost, because silos that have nothing to do skip their
// heartbeats. The cost follows what happens, not d. Outside of synctest nothing can set the clock that grains read. So
// Advance takes d of real time there, and fails the test if that is more than a minute.
//
// Idle grains leave memory, and the others keep theirs. References, watches and devices stay usable. Work that is due
// in the last moment may not have finished. Under synctest these cost processor time:
//
//   - After a write, such as a tick, a step or a try, the silos run in full until a second after the last write that
//     follows from it. That costs some tens of milliseconds. Writes every few seconds cost as much as time.Sleep.
//   - When a fault begins or ends, the silos run in full for 15 seconds, so they elect leaders and move grains as
//     usual.
//   - A device, a Watch of a variable, a process, a Bind, and a cut-off silo with a reminder due go on asking every few
//     seconds. That costs up to some seconds for each simulated day.
func (c *Cluster) Advance(d time.Duration) {
	c.t.Helper()
	switch {
	case d < 0:
		c.t.Fatalf("Advance(%v): time cannot go back", d)
	case simulated():
		c.network.Advance(d)
	case d > longestWait:
		c.t.Fatalf("Advance(%v) would take that long: start the cluster inside synctest.Test, where time is simulated", d)
	default:
		time.Sleep(d)
	}
}

// simulated says whether the caller runs under testing/synctest, which has no function that tells. Its times have no
// monotonic reading, so Round has nothing to strip.
func simulated() bool {
	now := time.Now()
	return now == now.Round(0)
}

// Package idle lets an in-memory cluster skip its periodic work, so that a test under testing/synctest can let months pass.
//
// Idle silos spend their time on heartbeats, leases, probes and anti-entropy. During an idle period these loops wait, and the
// clocks with which they measure the silence of other nodes stand still, on all nodes at once. So no lease expires, and no node
// appears dead. Everything else follows the clock of the test: reminders, timers, deadlines and the application's own code. Calls
// are served as usual. A write wakes the cluster ([Clock.Stir]), which ends the idle period, so the periodic work that follows a
// write is done.
//
// Only an in-memory network has a Clock, and only [Clock.Pass] begins an idle period. All other methods work on a nil Clock,
// which is what silos on TCP have. Those silos never wait, and their clocks never stand still.
//
// graintest's Advance sleeps on the clock of testing/synctest, and lets idle periods begin. The periods grow up to six hours, and
// each loop runs once between two of them. During a period, Raft's leader is paused, and its followers get a longer timeout (see
// package consensus). A write or a fault ends the idle period, and heartbeats resume first.
//
// This way, tests run the real protocols. Longer leases and heartbeat intervals would also slow down the recovery from a fault. A
// custom clock would affect neither time.Now in applications nor Raft's timers.
package idle

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// How long a cluster stays awake.
const (
	// Moment is enough for one iteration of each loop.
	Moment = time.Millisecond
	// AfterWrite is longer than the period of any loop that follows up on a write.
	AfterWrite = 1100 * time.Millisecond
	// AfterChange is for a membership change, after which slots and replicas move.
	AfterChange = 5 * time.Second
	// AfterFault is enough to elect leaders, and to detect and remove a dead silo, or to let it rejoin.
	AfterFault = 15 * time.Second
)

const (
	// Longest is the longest idle period. The first period after the cluster was woken lasts AfterWrite, and each further period
	// lasts four times as long as the previous one. Between two periods the loops run for a short time (Moment), in which they
	// notice what has expired.
	Longest = 6 * time.Hour
	// heartbeatLead is how much earlier than the other loops Raft's heartbeats resume. The other loops then find all replicas in
	// contact.
	heartbeatLead = time.Microsecond
)

// Clock is shared by all nodes of one network. The zero value is ready. Its methods may be called from any goroutine.
type Clock struct {
	state atomic.Pointer[state] // nil before the first idle period; replaced under mu

	mu         sync.Mutex
	awakeUntil time.Time     // no idle period begins before this time
	nextBegun  chan struct{} // closed when the next idle period begins
}

// state is immutable.
type state struct {
	skipped time.Duration // the total length of the idle periods that have ended
	current *period       // nil while the cluster is awake
}

// period is one idle period.
type period struct {
	start  time.Time
	woken  bool           // guarded by Clock.mu
	ending chan struct{}  // closed by the first call of Stir
	ended  chan time.Time // closed heartbeatLead after ending
}

func (c *Clock) load() state {
	if c != nil {
		if s := c.state.Load(); s != nil {
			return *s
		}
	}

	return state{}
}

// During reports whether an idle period is in progress.
func (c *Clock) During() bool { return c.load().current != nil }

// Skipped returns the total length of all idle periods so far.
func (c *Clock) Skipped() time.Duration {
	s := c.load()
	if s.current != nil {
		return s.skipped + time.Since(s.current.start)
	}
	return s.skipped
}

// Now reads a clock that stands still during idle periods. It is for measuring how long other nodes have been silent.
func (c *Clock) Now() time.Time {
	now := time.Now()
	if skipped := c.Skipped(); skipped > 0 { // avoid Add if possible, because each grain call reads this clock twice
		return now.Add(-skipped)
	}
	return now
}

// Await returns when there is no idle period, or done is closed. It is for loops that wait for nothing but their tickers. The
// caller must hold no lock.
func (c *Clock) Await(done <-chan struct{}) {
	if p := c.load().current; p != nil {
		select {
		case <-p.ended:
		case <-done:
		}
	}
}

// Tick replaces t.C, for loops that have other work too. During an idle period the channel delivers no tick until the period
// ends.
func (c *Clock) Tick(t *time.Ticker) <-chan time.Time {
	if p := c.load().current; p != nil {
		return p.ended
	}
	return t.C
}

// AwaitBeat is like Await, for Raft's requests. It returns slightly earlier.
func (c *Clock) AwaitBeat(done <-chan struct{}) {
	if p := c.load().current; p != nil {
		select {
		case <-p.ending:
		case <-done:
		}
	}
}

// Begun returns a channel that is closed when an idle period has begun. c must not be nil.
func (c *Clock) Begun() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.nextBegun == nil {
		c.nextBegun = make(chan struct{})
	}

	return c.nextBegun
}

// Stir wakes the cluster: it ends the current idle period, if there is one, and prevents a new one for d. It does not wait.
func (c *Clock) Stir(d time.Duration) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if until := time.Now().Add(d); until.After(c.awakeUntil) {
		c.awakeUntil = until
	}

	if p := c.load().current; p != nil && !p.woken {
		p.woken = true
		close(p.ending)

		time.AfterFunc(heartbeatLead, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.state.Store(&state{skipped: c.Skipped()})
			c.nextBegun = nil
			close(p.ended)
		})
	}
}

// Wrote wakes the cluster after a write.
func (c *Clock) Wrote() { c.Stir(AfterWrite) }

// Nudge interrupts an idle period for a Moment, so that waiting loops check again whether they have work.
func (c *Clock) Nudge() {
	if c.During() {
		c.Stir(Moment)
	}
}

// Disturb is called before a fault begins or ends. If an idle period is in progress, Disturb ends it and waits a Moment, so that
// the fault hits a cluster that has done its periodic work.
func (c *Clock) Disturb() {
	during := c.During()
	c.Stir(AfterFault)
	if during {
		time.Sleep(Moment)
	}
}

// Pass sleeps for d, with an idle period whenever nothing has woken the cluster recently. The last period ends before Pass
// returns. It requires a simulated clock, because a real clock would keep running while the nodes wake up.
func (c *Clock) Pass(d time.Duration) {
	end := time.Now().Add(d)
	for length := AfterWrite; time.Until(end) > AfterWrite; {
		p, awake := c.begin()
		if p == nil {
			time.Sleep(min(awake, time.Until(end)))
			length = AfterWrite
			continue
		}

		select {
		case <-p.ending:
		case <-time.After(min(length, time.Until(end)-Moment)):
			c.Stir(Moment)
			length = min(4*length, Longest)
		}

		time.Sleep(min(Moment, time.Until(end)))
	}

	time.Sleep(time.Until(end))
}

// begin begins an idle period. If none may begin yet, it returns how long the cluster must stay awake.
func (c *Clock) begin() (p *period, awake time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	awake = time.Until(c.awakeUntil)
	if awake > 0 {
		return nil, awake
	}

	s := c.load()
	if s.current == nil { // otherwise another goroutine in Pass has already begun a period
		s.current = &period{start: time.Now(), ending: make(chan struct{}), ended: make(chan time.Time)}
		c.state.Store(&s)
		if c.nextBegun == nil {
			c.nextBegun = make(chan struct{})
		}

		close(c.nextBegun)
	}

	return s.current, 0
}

type key struct{}

// With returns a context that passes c to a client that connects with that context.
func With(ctx context.Context, c *Clock) context.Context { return context.WithValue(ctx, key{}, c) }

// From returns the Clock that was passed to With, or nil.
func From(ctx context.Context) *Clock {
	c, _ := ctx.Value(key{}).(*Clock)
	return c
}

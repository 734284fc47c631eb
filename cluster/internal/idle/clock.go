// Package idle lets a cluster in memory skip its periodic work, so that a test under testing/synctest can let months pass.
//
// Idle silos spend their time on heartbeats, leases, probes and comparisons. During an idle period these loops wait, and the
// clocks that they measure silence on stand still, for all nodes at once. So no lease runs out and nobody seems dead.
// Everything else keeps the clock of the test: reminders, timers, deadlines and the application's own code. Calls are
// served as usual. A write ends the idle period (it "stirs" the cluster), so the periodic work that follows a write is done.
//
// Only a network in memory has a Clock, and only [Clock.Pass] begins an idle period. All other methods work on a nil Clock, which
// is what silos over TCP have: they never wait then, and their clocks never stand still.
//
// graintest's Advance sleeps on the clock of testing/synctest, and lets idle periods begin. They grow up to six hours, and
// between two of them each loop has one round. Raft's leader is held meanwhile, and its followers get a longer timeout (see
// package consensus). A write or a fault ends the idle period, and heartbeats go first.
//
// So tests keep the real protocols. Longer leases and heartbeats would also slow down what follows a fault. A clock of
// our own would reach neither time.Now in applications nor Raft's timers.
package idle

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// How long a cluster stays awake.
const (
	// Moment is enough for one round of each loop.
	Moment = time.Millisecond
	// AfterWrite is longer than the period of any loop that follows up on a write.
	AfterWrite = 1100 * time.Millisecond
	// AfterChange is for a change of the members: slots and replicas move.
	AfterChange = 5 * time.Second
	// AfterFault is enough to elect leaders, and to find a silo dead and remove it, or to let it in again.
	AfterFault = 15 * time.Second
)

const (
	// Longest is the longest idle period. The first after a stir lasts AfterWrite, and each further one four times as long. Between
	// two periods the loops have a Moment, in which they notice what has expired.
	Longest = 6 * time.Hour
	// lead is how much sooner than the other loops Raft's heartbeats go on. The others then find all replicas in touch.
	lead = time.Microsecond
)

// Clock is shared by all nodes of one network. The zero value is ready. Its methods may be called from any goroutine.
type Clock struct {
	state atomic.Pointer[state] // nil before the first idle period; replaced under mu

	mu    sync.Mutex
	awake time.Time     // no idle period begins before
	next  chan struct{} // closed when the next one begins
}

// state is immutable.
type state struct {
	skipped time.Duration // by the idle periods that are over
	current *period       // nil while the cluster is awake
}

// period is one idle period.
type period struct {
	began   time.Time
	stirred bool           // guarded by Clock.mu
	ending  chan struct{}  // closed by the first stir
	over    chan time.Time // closed lead later
}

func (c *Clock) load() state {
	if c != nil {
		if s := c.state.Load(); s != nil {
			return *s
		}
	}

	return state{}
}

// During says whether there is an idle period now.
func (c *Clock) During() bool { return c.load().current != nil }

// Skipped is the length of all idle periods so far.
func (c *Clock) Skipped() time.Duration {
	s := c.load()
	if s.current != nil {
		return s.skipped + time.Since(s.current.began)
	}
	return s.skipped
}

// Now reads a clock that stands still during idle periods. It is for measuring how long others have been silent.
func (c *Clock) Now() time.Time {
	now := time.Now()
	if skipped := c.Skipped(); skipped > 0 { // each call of a grain reads this clock twice
		return now.Add(-skipped)
	}
	return now
}

// Await returns when there is no idle period, or done is closed. It is for loops that wait for nothing but their tickers. The
// caller must hold no lock.
func (c *Clock) Await(done <-chan struct{}) {
	if p := c.load().current; p != nil {
		select {
		case <-p.over:
		case <-done:
		}
	}
}

// Tick is t.C, for loops that have other work too. During an idle period it gives no tick, and one when that ends.
func (c *Clock) Tick(t *time.Ticker) <-chan time.Time {
	if p := c.load().current; p != nil {
		return p.over
	}
	return t.C
}

// AwaitBeat is Await for Raft's requests. It returns a little sooner.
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

	if c.next == nil {
		c.next = make(chan struct{})
	}

	return c.next
}

// Stir ends the present idle period, if there is one, and lets none begin for d. It does not wait.
func (c *Clock) Stir(d time.Duration) {
	if c == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if until := time.Now().Add(d); until.After(c.awake) {
		c.awake = until
	}

	if p := c.load().current; p != nil && !p.stirred {
		p.stirred = true
		close(p.ending)

		time.AfterFunc(lead, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.state.Store(&state{skipped: c.Skipped()})
			c.next = nil
			close(p.over)
		})
	}
}

// Wrote is Stir after a write.
func (c *Clock) Wrote() { c.Stir(AfterWrite) }

// Nudge ends an idle period for a Moment, so that loops that wait look again whether they have work.
func (c *Clock) Nudge() {
	if c.During() {
		c.Stir(Moment)
	}
}

// Disturb is called before a fault begins or ends. If there is an idle period, it ends it and waits a Moment, so that the fault
// meets a cluster that has done its periodic work.
func (c *Clock) Disturb() {
	during := c.During()
	c.Stir(AfterFault)
	if during {
		time.Sleep(Moment)
	}
}

// Pass sleeps for d, with an idle period whenever nothing has stirred the cluster lately. The last one ends before Pass
// returns. It requires a simulated clock: a real one would go on while the nodes wake up.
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

// begin begins an idle period, or says for how long none may begin.
func (c *Clock) begin() (p *period, awake time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	awake = time.Until(c.awake)
	if awake > 0 {
		return nil, awake
	}

	s := c.load()
	if s.current == nil { // else two goroutines let time pass
		s.current = &period{began: time.Now(), ending: make(chan struct{}), over: make(chan time.Time)}
		c.state.Store(&s)
		if c.next == nil {
			c.next = make(chan struct{})
		}

		close(c.next)
	}

	return s.current, 0
}

type key struct{}

// With returns a context that hands c to a client that connects with it.
func With(ctx context.Context, c *Clock) context.Context { return context.WithValue(ctx, key{}, c) }

// From returns the Clock of With, or nil.
func From(ctx context.Context) *Clock {
	c, _ := ctx.Value(key{}).(*Clock)
	return c
}

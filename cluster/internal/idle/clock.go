// Package idle lets a cluster in memory skip its periodic work, so that a test under testing/synctest can let months pass.
//
// Idle silos spend their time on heartbeats, leases, probes and comparisons. During an idle period these loops wait, and the
// clocks that they measure silence on stand still, for all nodes at once. So no lease runs out and nobody seems dead.
// Everything else keeps the clock of the test: reminders, timers, deadlines and the application's own code. Calls are
// served as usual. A write stirs the cluster, which ends the idle period, and the periodic work that follows the write is done.
//
// Only a network in memory has a Clock, and only [Clock.Pass] begins an idle period. All other methods work on a nil Clock, which
// is what silos over TCP have: they never wait then, and their clocks never stand still.
//
// graintest's Advance sleeps on the clock of testing/synctest, and lets idle periods begin. They grow up to six hours, and
// between two each loop has one round. Raft's leader is held meanwhile, and its followers get a longer timeout (see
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
	// two the loops have a Moment, in which they notice what has expired.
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
	current *period       // nil between two
}

// period is one idle period.
type period struct {
	began   time.Time
	stirred bool           // guarded by Clock.mu
	ending  chan struct{}  // closed by the first stir
	over    chan time.Time // closed lead later
}

func (l *Clock) load() state {
	if l != nil {
		if s := l.state.Load(); s != nil {
			return *s
		}
	}
	return state{}
}

// During says whether there is an idle period now.
func (l *Clock) During() bool { return l.load().current != nil }

// Skipped is the length of all idle periods so far.
func (l *Clock) Skipped() time.Duration {
	s := l.load()
	if s.current != nil {
		return s.skipped + time.Since(s.current.began)
	}
	return s.skipped
}

// Now reads a clock that stands still during idle periods. It is for measuring how long others have been silent.
func (l *Clock) Now() time.Time {
	now := time.Now()
	if skipped := l.Skipped(); skipped > 0 { // each call of a grain reads this clock twice
		return now.Add(-skipped)
	}
	return now
}

// Await returns when there is no idle period, or done is closed. It is for loops that wait for nothing but their tickers. The
// caller must hold no lock.
func (l *Clock) Await(done <-chan struct{}) {
	if p := l.load().current; p != nil {
		select {
		case <-p.over:
		case <-done:
		}
	}
}

// Tick is t.C, for loops that have other work too. During an idle period it gives no tick, and one when the idle period ends.
func (l *Clock) Tick(t *time.Ticker) <-chan time.Time {
	if p := l.load().current; p != nil {
		return p.over
	}
	return t.C
}

// AwaitBeat is Await for Raft's requests. It returns a little sooner.
func (l *Clock) AwaitBeat(done <-chan struct{}) {
	if p := l.load().current; p != nil {
		select {
		case <-p.ending:
		case <-done:
		}
	}
}

// Begun returns a channel that is closed when an idle period has begun. l must not be nil.
func (l *Clock) Begun() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == nil {
		l.next = make(chan struct{})
	}
	return l.next
}

// Stir ends the idle period, and lets none begin for d. It does not wait.
func (l *Clock) Stir(d time.Duration) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if until := time.Now().Add(d); until.After(l.awake) {
		l.awake = until
	}
	if p := l.load().current; p != nil && !p.stirred {
		p.stirred = true
		close(p.ending)
		time.AfterFunc(lead, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.state.Store(&state{skipped: l.Skipped()})
			l.next = nil
			close(p.over)
		})
	}
}

// Wrote is Stir after a write.
func (l *Clock) Wrote() { l.Stir(AfterWrite) }

// Nudge ends an idle period for a Moment, so that loops that wait look again whether they have work.
func (l *Clock) Nudge() {
	if l.During() {
		l.Stir(Moment)
	}
}

// Disturb is called before a fault begins or ends. If there is an idle period, it ends it and waits a Moment, so that the fault
// meets a cluster that has done its periodic work.
func (l *Clock) Disturb() {
	during := l.During()
	l.Stir(AfterFault)
	if during {
		time.Sleep(Moment)
	}
}

// Pass sleeps for d, with an idle period whenever nothing has stirred the cluster lately. The last idle period ends before it returns.
// It requires a simulated clock: a real one would go on while the nodes wake up.
func (l *Clock) Pass(d time.Duration) {
	end := time.Now().Add(d)
	for length := AfterWrite; time.Until(end) > AfterWrite; {
		p, awake := l.begin()
		if p == nil {
			time.Sleep(min(awake, time.Until(end)))
			length = AfterWrite
			continue
		}
		select {
		case <-p.ending:
		case <-time.After(min(length, time.Until(end)-Moment)):
			l.Stir(Moment)
			length = min(4*length, Longest)
		}
		time.Sleep(min(Moment, time.Until(end)))
	}
	time.Sleep(time.Until(end))
}

// begin begins an idle period, or says for how long none may begin.
func (l *Clock) begin() (p *period, awake time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if awake = time.Until(l.awake); awake > 0 {
		return nil, awake
	}
	s := l.load()
	if s.current == nil { // else two goroutines let time pass
		s.current = &period{began: time.Now(), ending: make(chan struct{}), over: make(chan time.Time)}
		l.state.Store(&s)
		if l.next == nil {
			l.next = make(chan struct{})
		}
		close(l.next)
	}
	return s.current, 0
}

type key struct{}

// With returns a context that hands l to a client that connects with it.
func With(ctx context.Context, l *Clock) context.Context { return context.WithValue(ctx, key{}, l) }

// From returns the Clock of With, or nil.
func From(ctx context.Context) *Clock {
	l, _ := ctx.Value(key{}).(*Clock)
	return l
}

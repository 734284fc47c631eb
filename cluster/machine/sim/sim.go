package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// Config describes how the network and the disks behave. Its zero value is a network that loses nothing and delays each message
// by 1 to 10 ms, independently, so that messages overtake each other.
type Config[M any] struct {
	// MinDelay and MaxDelay bound a message's delay, which is uniformly distributed. Default 1 ms and 10 ms. For a constant
	// delay, and thus in-order delivery, set both to the same value.
	MinDelay, MaxDelay time.Duration
	// Loss and Duplicate are the probabilities, 0 to 1, that a message is lost or arrives twice.
	Loss, Duplicate float64
	// MinSync and MaxSync bound the time that an append to a disk takes. Default 0.5 ms and 3 ms.
	MinSync, MaxSync time.Duration
	// Size gives a message's size in bytes for the counts. Default: 0.
	Size func(M) int
	// Type names a message's type for the counts. Default: fmt's %T.
	Type func(M) string
	// Format formats a message in a trace. Default: fmt's %+v, truncated to 160 bytes.
	Format func(M) string
	// Trace is the number of last events that a failure prints. Default 200.
	Trace int
	// MaxEvents is the number of events after which a run panics, which ends a run that never becomes idle. Default 100 million.
	MaxEvents int
}

func (c Config[M]) withDefaults() Config[M] {
	if c.MaxDelay == 0 {
		c.MinDelay = time.Millisecond
		c.MaxDelay = 10 * time.Millisecond
	}

	if c.MaxSync == 0 {
		c.MinSync = time.Millisecond / 2
		c.MaxSync = 3 * time.Millisecond
	}

	if c.Size == nil {
		c.Size = func(M) int { return 0 }
	}
	if c.Type == nil {
		c.Type = func(m M) string { return fmt.Sprintf("%T", m) }
	}
	if c.Format == nil {
		c.Format = func(m M) string { return fmt.Sprintf("%.160s", fmt.Sprintf("%+v", m)) }
	}
	if c.Trace == 0 {
		c.Trace = 200
	}
	if c.MaxEvents == 0 {
		c.MaxEvents = 100_000_000
	}

	return c
}

// Sim is one simulated cluster. It is not safe for concurrent use; nodes run inside the calls of Step,
// RunFor and RunUntil.
type Sim[M any] struct {
	cfg       Config[M]
	seed      uint64
	rand      *rand.Rand
	now       time.Duration
	events    queue[M]
	eventsRun int

	nodes  map[machine.NodeID]*node[M]
	order  []machine.NodeID // the nodes in the order in which they were added, which every iteration uses
	links  map[Link]*linkState
	counts counts
	trace  trace[M]
	faults *faultInjection

	history *History[M] // nil unless the run is recorded
}

// New returns a cluster without nodes whose run is determined by seed. Most tests use Run instead.
func New[M any](seed uint64, cfg Config[M]) *Sim[M] {
	cfg = cfg.withDefaults()
	return &Sim[M]{
		cfg:   cfg,
		seed:  seed,
		rand:  rand.New(rand.NewPCG(seed, 0x6d617274696e656c)),
		nodes: map[machine.NodeID]*node[M]{},
		links: map[Link]*linkState{},
		trace: trace[M]{ring: make([]traceEntry[M], 0, cfg.Trace), capacity: cfg.Trace, format: cfg.Format},
	}
}

// Seed returns the seed that determines the run.
func (s *Sim[M]) Seed() uint64 { return s.seed }

// Now is the virtual time since the simulation began.
func (s *Sim[M]) Now() time.Duration { return s.now }

// Rand is the test's own source of randomness; the nodes and the network share it.
func (s *Sim[M]) Rand() *rand.Rand { return s.rand }

// Nodes lists all nodes in the order in which they were added, including crashed ones.
func (s *Sim[M]) Nodes() []machine.NodeID { return slices.Clone(s.order) }

// Notef writes a line from the test into the trace.
func (s *Sim[M]) Notef(format string, args ...any) {
	s.trace.add(traceEntry[M]{at: s.now, action: "note", text: fmt.Sprintf(format, args...)})
}

// After calls f once d has passed, independently of any node.
func (s *Sim[M]) After(d time.Duration, f func()) {
	s.schedule(event[M]{at: s.now + max(d, 0), fn: f})
}

// Step runs the next event and reports whether there was one.
func (s *Sim[M]) Step() bool {
	if s.events.len() == 0 {
		return false
	}

	s.eventsRun++
	if s.eventsRun > s.cfg.MaxEvents {
		panic(fmt.Sprintf("sim: seed %d: more than %d events at %v: the protocol does not become idle",
			s.seed, s.cfg.MaxEvents, s.now))
	}

	e := s.events.pop()
	s.now = e.at
	s.run(e)
	s.history.end()

	return true
}

// RunFor runs all events that are due within the next d, and advances the time by d.
func (s *Sim[M]) RunFor(d time.Duration) {
	end := s.now + d
	for s.events.len() > 0 && s.events.next() <= end {
		s.Step()
	}
	s.now = end
}

// RunUntil runs until done returns true or limit has passed. It polls done every 10 ms of virtual time, and returns its last
// result.
func (s *Sim[M]) RunUntil(done func() bool, limit time.Duration) bool {
	for end := s.now + limit; s.now < end; {
		if done() {
			return true
		}
		s.RunFor(min(10*time.Millisecond, end-s.now))
	}

	return done()
}

// run executes an event, unless the node that it was meant for is down or has restarted.
func (s *Sim[M]) run(e event[M]) {
	if e.node == nil {
		s.history.begin(e)
		e.fn()
		return
	}

	n := e.node
	if e.isMessage {
		link := Link{e.from, n.id}
		if !n.up {
			s.drop(link, e.msg, "to a crashed node")
			return
		}

		if s.isCut(link) {
			s.drop(link, e.msg, "cut on the way")
			return
		}
	} else if !n.up || e.incarnation != n.incarnation {
		return // timers and write completions end with the incarnation that scheduled them
	}

	if n.paused {
		n.deferred = append(n.deferred, e)
		return
	}

	s.history.begin(e)
	if !e.isMessage {
		e.fn()
		return
	}

	s.counts.delivered++
	s.trace.add(traceEntry[M]{at: s.now, action: "receive", from: e.from, to: n.id, msg: e.msg, isMessage: true})
	n.handler.Receive(e.from, e.msg)
}

func randomBetween(r *rand.Rand, lo, hi time.Duration) time.Duration {
	if hi <= lo {
		return lo
	}
	return lo + time.Duration(r.Int64N(int64(hi-lo)+1))
}

package host

import (
	"context"
	"errors"
	"iter"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/dataflow/follow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// An operatorInstance runs one node of the graph. An operator's instance has a port, with a link, for each input. A link
// calls change or replace, which applies the operator under mu and gives the result to the publisher. The operator can
// replace its inputs only all together. So when one input brings a snapshot, its port keeps that as pending, and the other
// links fetch snapshots too. A source's instance has no ports: ingress.go feeds it. Host starts and ends instances.

// operatorInstance is one node of the graph, a source or an operator, as it runs on this silo.
type operatorInstance struct {
	host    *Host
	node    flow.NodeInfo
	site    site
	key     string  // in Host.instances
	relay   *target // what it passes on for readers of another build; nil: it computes
	mailbox *mailbox
	began   time.Time
	life    context.Context
	end     context.CancelFunc
	ready   chan struct{} // closed at the first output
	failed  chan struct{} // closed when the instance is given up; failure says why

	counts  instanceCounts
	queries atomic.Int32 // that wait for an answer
	standIn atomic.Bool  // it was asked for in place of the owner of its slot
	// busySince is when a tick began to wait for mu; nil if none waits.
	busySince atomic.Pointer[time.Time]
	unread    unreadableKeys
	lacking   wire.Failing // while it is partial

	refresher refresher
	origin    origin             // of a source
	drain     chan chan struct{} // the ingress closes what it receives, once it has taken in all queued changes

	mu      sync.Mutex
	out     publisher
	source  flow.Feed      // set for a source
	partial bool           // see frontier.Partial
	op      *flow.Operator // set for any other node
	ports   []port
	breaks  uint64    // how often an input has gone back, or to another history
	touched time.Time // when somebody last subscribed or was there
	ended   bool
	failure error
	news    chan struct{} // closed, and made anew, when the failure of an input has changed

	refreshed wire.Frontier // the position of the output at the end of the last refresh
}

// port is an input of an operator, or one part of an input that is split.
type port struct {
	input    int // of the operator
	link     *link
	frontier frontiers
	pending  *snapshotIn
	failure  *wire.OperatorError // of what the input is computed from
}

// snapshotIn is a snapshot of one input, with the changes since. It waits until all other inputs have a snapshot too.
type snapshotIn struct {
	batches  [][]byte
	bytes    int // of the changes
	frontier frontiers
	began    bool
}

// maxPendingBytes of changes are kept on top of a snapshot that waits for those of other inputs.
const maxPendingBytes = 64 << 20

// errAgain says that maxPendingBytes was exceeded. The link then fetches the snapshot again.
var errAgain = errors.New("too many changes came while the other inputs' snapshots were awaited")

// portSink is port n of an instance, as the sink of that port's link.
type portSink struct {
	s *operatorInstance
	n int
}

func (i portSink) replace(batches [][]byte, f frontiers, began bool) error {
	return i.s.replace(i.n, batches, f, began)
}
func (i portSink) change(c *change) error { return i.s.change(i.n, c) }

func (i portSink) failed(error) {}

// stalled passes the failure of an input on to the subscribers, because this output depends on it.
func (i portSink) stalled(why *wire.OperatorError) {
	s := i.s
	s.mu.Lock()
	defer s.mu.Unlock()

	s.ports[i.n].failure = why
	s.out.failure = nil
	for _, p := range s.ports {
		if p.failure != nil {
			s.out.failure = p.failure
			break
		}
	}

	close(s.news)
	s.news = make(chan struct{})
	if !s.ended {
		s.out.beat(s.host.peers.now())
	}
}

// wanted asks for a snapshot if another port has one pending: the operator replaces all its inputs together.
func (i portSink) wanted() bool {
	i.s.mu.Lock()
	defer i.s.mu.Unlock()
	return i.s.ports[i.n].pending == nil && i.s.anyPending()
}

func (s *operatorInstance) anyPending() bool {
	return slices.ContainsFunc(s.ports, func(p port) bool { return p.pending != nil })
}

// frontier returns the frontiers of the output. With several inputs it adds the instance's own position, whose history
// changes whenever an input goes back.
func (s *operatorInstance) frontier() frontiers {
	all := make([]frontiers, len(s.ports))

	// The history is named by the incarnation and the number of breaks. Within it no input goes back, so the sum of their
	// numbers only grows.
	position := frontier{Ingress: s.out.incarnation + 2*s.breaks, Exact: true} // odd, so never 0
	for i, p := range s.ports {
		all[i] = p.frontier
		position.Number += p.frontier.position().Number
	}

	merged := merge(all)
	if len(all) > 1 {
		merged[positionKey] = position
	}

	return merged
}

// advance sets the frontier of a port.
func (s *operatorInstance) advance(p *port, to frontiers) {
	if !covers(to.position(), p.frontier.position()) {
		s.breaks++
	}
	p.frontier = to
}

// replace takes the snapshot of port n. When all ports have one, the operator starts again from them, and the difference to
// its old output is published.
func (s *operatorInstance) replace(n int, batches [][]byte, f frontiers, began bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		return nil
	}

	s.ports[n].pending = &snapshotIn{batches: batches, frontier: f, began: began}
	inputs := make([][][]byte, s.op.Ports())
	for _, p := range s.ports {
		if p.pending == nil {
			p.link.wake()
		} else {
			inputs[p.input] = append(inputs[p.input], p.pending.batches...)
			began = began || p.pending.began
		}
	}

	if slices.ContainsFunc(s.ports, func(p port) bool { return p.pending == nil }) {
		return nil
	}

	diff, err := s.guarded(func() ([]byte, error) { return s.op.Replace(inputs) })
	for i := range s.ports {
		p := &s.ports[i]
		if err == nil {
			s.advance(p, p.pending.frontier)
		}
		p.pending = nil
	}

	if err != nil {
		return err
	}

	s.emit(diff, s.frontier(), began)
	return nil
}

// change applies a change of one input.
func (s *operatorInstance) change(n int, c *change) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		return nil
	}

	p := &s.ports[n]

	// This input's snapshot waits for those of the others, and the change goes on top of it.
	if in := p.pending; in != nil {
		in.bytes += len(c.batch)
		if in.bytes > maxPendingBytes {
			p.pending = nil
			return errAgain
		}

		if len(c.batch) > 0 {
			in.batches = append(in.batches, c.batch)
		}

		in.began = in.began || c.reset
		in.frontier = c.frontier
		return nil
	}

	var out []byte
	if len(c.batch) > 0 {
		var err error
		out, err = s.guarded(func() ([]byte, error) { return s.op.Apply(p.input, c.batch) })
		if err != nil {
			return err
		}
	}

	s.advance(p, c.frontier)
	s.emit(out, s.frontier(), c.reset)
	return nil
}

// guarded runs the operator, and with it the application's functions. A panic ends the instance. Subscribers that still need
// it start it again, after a pause.
func (s *operatorInstance) guarded(do func() ([]byte, error)) (out []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = follow.Panicked(s.node, p)
			s.host.log.Error("an operator is ended", "error", err, "stack", string(debug.Stack()))
			s.fail(err)
		}
	}()

	return do()
}

// emit publishes a change of the output, and marks the instance as ready. The caller holds mu.
func (s *operatorInstance) emit(batch []byte, f frontiers, reset bool) {
	s.out.emit(batch, f, reset, s.host.peers.now())
	if s.op != nil {
		s.counts.elements.Store(int64(s.op.Len()))
	}

	select {
	case <-s.ready:
	default:
		close(s.ready)
	}
}

// fail ends the instance because of err, and tells its subscribers. The caller holds mu.
func (s *operatorInstance) fail(err error) {
	if s.ended {
		return
	}

	s.ended = true
	s.failure = err
	close(s.failed)
	s.out.forget()
	go s.host.endInstance(s, err)
}

// subscribe answers a subscriber or a query, when there is an output.
func (s *operatorInstance) subscribe(ctx context.Context, from subscriber, m *message) *message {
	if m.Type == askQuery {
		s.queries.Add(1)
		defer s.queries.Add(-1)
	}

	if why := s.await(ctx); why != nil {
		return refused(why)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		if s.failure != nil {
			return refused(s.failure)
		}
		return refusal("the operator moves")
	}

	now := s.host.peers.now()
	s.touched = now
	if m.Type == askQuery {
		return s.query(m)
	}

	return s.out.subscribe(from, m.Incarnation, m.To, s.snapshot, now)
}

// await waits for the first output. The error says why there is none.
func (s *operatorInstance) await(ctx context.Context) error {
	for {
		select { // an output wins over a failure and over the end of ctx
		case <-s.ready:
			return nil
		default:
		}

		s.mu.Lock()
		why := s.out.failure
		news := s.news
		s.mu.Unlock()

		if why != nil {
			return why
		}

		select {
		case <-news:
		case <-s.ready:
		case <-s.failed:
			// The caller finds that the instance has ended, and why.
			return nil
		case <-ctx.Done():
			return errors.New("the operator has not got its inputs yet")
		}
	}
}

func (s *operatorInstance) snapshot(limit int) iter.Seq[[]byte] {
	if s.source != nil {
		return s.source.Snapshot(limit)
	}
	return s.op.Snapshot(limit)
}

func (s *operatorInstance) page(m *message) *message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.out.page(m.Incarnation, m.To, m.Part, s.host.peers.now())
}

// alive notes that a subscriber is there; false if it is not known here.
func (s *operatorInstance) alive(from subscriber, m *message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if _, known := s.out.subscribers[from]; !known || m.Incarnation != s.out.incarnation {
		return false
	}

	s.out.subscribers[from] = s.host.peers.now()
	return true
}

func (s *operatorInstance) gone(from subscriber) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.out.subscribers, from)
}

// tick sends the heartbeats that are due, and says whether nobody has needed the instance for timing.expire.
func (s *operatorInstance) tick(now time.Time) (idle bool) {
	if !s.mu.TryLock() { // it is at work, and the other instances must not wait for that
		if s.busySince.CompareAndSwap(nil, new(time.Now())) {
			s.host.work.TryGo(func() {
				s.mu.Lock()
				s.ticked(s.host.peers.now())
				s.busySince.Store(nil)
			})
		}

		return false
	}

	return s.ticked(now)
}

// ticked is tick with the lock, which it releases.
func (s *operatorInstance) ticked(now time.Time) (idle bool) {
	defer s.mu.Unlock()

	if s.ended {
		return false
	}

	if cutOff := s.cutOff(); cutOff != s.out.cutOff {
		// untold has the publisher send a heartbeat now.
		s.out.cutOff = cutOff
		s.out.untold = true
	}

	s.out.tick(now)

	// A node with pages stays without subscribers, as long as it is placed here.
	always := s.node.Op == flow.OpOrderBy && !s.site.local && !s.host.onDemand(s.node.Name)
	if len(s.out.subscribers) > 0 || s.queries.Load() > 0 || always && s.host.placedHere(s.key) != 0 {
		s.touched = now
	}

	return now.Sub(s.touched) > s.out.timing.expire
}

func (s *operatorInstance) close() {
	s.mu.Lock()
	if !s.ended {
		s.ended = true
		close(s.failed)
	}
	s.mu.Unlock()

	s.end()
}

func refusal(text string) *message { return &message{Type: answerRefused, Text: text} }

// refused is the refusal for an error. If that is a *wire.OperatorError, the reader gets it with its type.
func refused(why error) *message {
	m := refusal(why.Error())
	errors.As(why, &m.Failure)
	return m
}

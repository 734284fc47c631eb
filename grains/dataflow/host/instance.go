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

// An operatorInstance runs one node of the graph. An operator's instance has a port, with a subscription, for each input. A
// subscription calls change or replace, which applies the operator under mu and passes the result to the publisher. The operator
// can only replace all of its inputs together. So when one input delivers a snapshot, its port keeps the snapshot as pending, and
// the other subscriptions fetch snapshots too. A source's instance has no ports: ingress.go feeds it. Host starts and stops
// instances.

// operatorInstance is one node of the graph, a source or an operator, as it runs on this silo.
type operatorInstance struct {
	host       *Host
	node       flow.NodeInfo
	instanceID instanceID
	key        string  // the key in Host.instances
	relay      *target // the instance of another build whose output this one only forwards (other_build.go), or nil
	mailbox    *mailbox
	startedAt  time.Time
	lifetime   context.Context
	cancel     context.CancelFunc
	ready      chan struct{} // closed at the first output
	failed     chan struct{} // closed when the instance stops; failure holds the error, if any

	counts     instanceCounts
	queries    atomic.Int32 // number of queries that wait for an answer
	substitute atomic.Bool  // the instance was requested here in place of the owner of its slot
	// busySince is when a tick began to wait for mu; nil if none waits.
	busySince      atomic.Pointer[time.Time]
	unreadable     unreadableKeys
	partialFailing wire.Failing // records since when the source has been partial, for health warnings

	refresher refresher
	origin    origin             // set for a source
	drain     chan chan struct{} // the ingress closes each channel that it receives here, once it has ingested all queued changes

	mu             sync.Mutex
	out            publisher
	source         flow.Feed      // set for a source
	partial        bool           // see frontier.Partial
	op             *flow.Operator // set for any other node
	ports          []port
	regressions    uint64    // how often an input has regressed, or switched to another history
	lastUsed       time.Time // when the instance last had a subscriber or a query
	ended          bool
	failure        error
	failureChanged chan struct{} // closed and replaced when the failure of an input changes

	refreshed wire.Frontier // the position of the output at the end of the last refresh
}

// port is an input of an operator, or one part of an input that is split.
type port struct {
	input        int // index of the operator's input
	subscription *subscription
	frontier     frontiers
	pending      *pendingSnapshot
	failure      *wire.OperatorError // the failure of an operator upstream of this input
}

// pendingSnapshot is a snapshot of one input, with the changes that have arrived since. It waits until all other inputs have a
// snapshot too.
type pendingSnapshot struct {
	batches   [][]byte
	bytes     int // size of the changes
	frontier  frontiers
	restarted bool
}

// maxPendingBytes limits the changes that are kept on top of a snapshot while it waits for the snapshots of other inputs.
const maxPendingBytes = 64 << 20

// errPendingOverflow means that maxPendingBytes was exceeded. The subscription then fetches the snapshot again.
var errPendingOverflow = errors.New("too many changes came while the other inputs' snapshots were awaited")

// portSink is one port of an instance, in its role as the sink of that port's subscription.
type portSink struct {
	instance *operatorInstance
	port     int
}

func (i portSink) replace(batches [][]byte, f frontiers, restarted bool) error {
	return i.instance.replace(i.port, batches, f, restarted)
}
func (i portSink) change(c *change) error { return i.instance.change(i.port, c) }

func (i portSink) failed(error) {}

// setUpstreamFailure passes the failure of an input on to the subscribers, because this output depends on it.
func (i portSink) setUpstreamFailure(failure *wire.OperatorError) {
	s := i.instance
	s.mu.Lock()
	defer s.mu.Unlock()

	s.ports[i.port].failure = failure
	s.out.failure = nil
	for _, p := range s.ports {
		if p.failure != nil {
			s.out.failure = p.failure
			break
		}
	}

	close(s.failureChanged)
	s.failureChanged = make(chan struct{})
	if !s.ended {
		s.out.sendHeartbeat(s.host.messenger.now())
	}
}

// wantsSnapshot reports whether this port needs a snapshot because another port has one pending. The operator replaces all its inputs
// together.
func (i portSink) wantsSnapshot() bool {
	i.instance.mu.Lock()
	defer i.instance.mu.Unlock()
	return i.instance.ports[i.port].pending == nil && i.instance.anyPending()
}

func (s *operatorInstance) anyPending() bool {
	return slices.ContainsFunc(s.ports, func(p port) bool { return p.pending != nil })
}

// frontier returns the frontiers of the output (frontier.go defines frontiers, positions and histories). With several inputs it
// adds the instance's own position, whose history changes whenever an input regresses.
func (s *operatorInstance) frontier() frontiers {
	inputs := make([]frontiers, len(s.ports))

	// The history is identified by the incarnation and the number of regressions. Within one history no input regresses, so the
	// sum of the inputs' numbers only grows.
	position := frontier{Ingress: s.out.incarnation + 2*s.regressions, Exact: true} // odd, so never 0
	for i, p := range s.ports {
		inputs[i] = p.frontier
		position.Number += p.frontier.position().Number
	}

	merged := merge(inputs)
	if len(inputs) > 1 {
		merged[positionKey] = position
	}

	return merged
}

// advance sets the frontier of a port. It counts a regression if the new position may lack something that the old one had.
func (s *operatorInstance) advance(p *port, next frontiers) {
	if !covers(next.position(), p.frontier.position()) {
		s.regressions++
	}
	p.frontier = next
}

// replace receives the snapshot of port n. When all ports have one, the operator starts again from them, and the difference to
// its old output is published.
func (s *operatorInstance) replace(n int, batches [][]byte, f frontiers, restarted bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		return nil
	}

	s.ports[n].pending = &pendingSnapshot{batches: batches, frontier: f, restarted: restarted}
	inputs := make([][][]byte, s.op.Ports())
	for _, p := range s.ports {
		if p.pending == nil {
			p.subscription.wake()
		} else {
			inputs[p.input] = append(inputs[p.input], p.pending.batches...)
			restarted = restarted || p.pending.restarted
		}
	}

	if slices.ContainsFunc(s.ports, func(p port) bool { return p.pending == nil }) {
		return nil
	}

	diff, err := s.runRecovering(func() ([]byte, error) { return s.op.Replace(inputs) })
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

	s.emit(diff, s.frontier(), restarted)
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

	// This input's snapshot is waiting for the snapshots of the other inputs, so append the change to it.
	if in := p.pending; in != nil {
		in.bytes += len(c.batch)
		if in.bytes > maxPendingBytes {
			p.pending = nil
			return errPendingOverflow
		}

		if len(c.batch) > 0 {
			in.batches = append(in.batches, c.batch)
		}

		in.restarted = in.restarted || c.reset
		in.frontier = c.frontier
		return nil
	}

	var out []byte
	if len(c.batch) > 0 {
		var err error
		out, err = s.runRecovering(func() ([]byte, error) { return s.op.Apply(p.input, c.batch) })
		if err != nil {
			return err
		}
	}

	s.advance(p, c.frontier)
	s.emit(out, s.frontier(), c.reset)
	return nil
}

// runRecovering runs the operator, and with it the application's functions. A panic stops the instance. Subscribers that still
// need the instance restart it after a backoff.
func (s *operatorInstance) runRecovering(do func() ([]byte, error)) (out []byte, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = follow.Panicked(s.node, p)
			s.host.log.Error("an operator panicked and was stopped", "error", err, "stack", string(debug.Stack()))
			s.fail(err)
		}
	}()

	return do()
}

// emit publishes a change of the output, and marks the instance as ready. The caller holds mu.
func (s *operatorInstance) emit(batch []byte, f frontiers, reset bool) {
	s.out.emit(batch, f, reset, s.host.messenger.now())
	if s.op != nil {
		s.counts.elements.Store(int64(s.op.Len()))
	}

	select {
	case <-s.ready:
	default:
		close(s.ready)
	}
}

// fail ends the instance because of err, and notifies its subscribers. The caller holds mu.
func (s *operatorInstance) fail(err error) {
	if s.ended {
		return
	}

	s.ended = true
	s.failure = err
	close(s.failed)
	s.out.announceEnd()
	go s.host.endInstance(s, err)
}

// subscribe answers a subscription request or a query, as soon as there is an output.
func (s *operatorInstance) subscribe(ctx context.Context, sender subscriber, m *message) *message {
	if m.Type == requestQuery {
		s.queries.Add(1)
		defer s.queries.Add(-1)
	}

	if err := s.await(ctx); err != nil {
		return refusalFor(err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.ended {
		if s.failure != nil {
			return refusalFor(s.failure)
		}
		return refusal("the operator is moving")
	}

	now := s.host.messenger.now()
	s.lastUsed = now
	if m.Type == requestQuery {
		return s.query(m)
	}

	return s.out.subscribe(sender, m.Incarnation, m.To, s.snapshot, now)
}

// await waits for the first output. The error explains why there is none.
func (s *operatorInstance) await(ctx context.Context) error {
	for {
		select { // an output takes precedence over a failure and over the end of ctx
		case <-s.ready:
			return nil
		default:
		}

		s.mu.Lock()
		failure := s.out.failure
		failureChanged := s.failureChanged
		s.mu.Unlock()

		if failure != nil {
			return failure
		}

		select {
		case <-failureChanged:
		case <-s.ready:
		case <-s.failed:
			// The caller finds that the instance has ended, and why.
			return nil
		case <-ctx.Done():
			return errors.New("the operator has not received its inputs yet")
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
	return s.out.page(m.Incarnation, m.To, m.Part, s.host.messenger.now())
}

// markAlive records a keepalive from a subscriber. It returns false if the subscriber is not known here.
func (s *operatorInstance) markAlive(sender subscriber, m *message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	if _, known := s.out.subscribers[sender]; !known || m.Incarnation != s.out.incarnation {
		return false
	}

	s.out.subscribers[sender] = s.host.messenger.now()
	return true
}

func (s *operatorInstance) unsubscribe(sender subscriber) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.out.subscribers, sender)
}

// tick sends the heartbeats that are due, and reports whether the instance has been unused for timing.expire.
func (s *operatorInstance) tick(now time.Time) (idle bool) {
	if !s.mu.TryLock() { // the instance is busy, and the other instances must not wait for it
		if s.busySince.CompareAndSwap(nil, new(time.Now())) {
			s.host.tasks.TryGo(func() {
				s.mu.Lock()
				s.tickAndUnlock(s.host.messenger.now())
				s.busySince.Store(nil)
			})
		}

		return false
	}

	return s.tickAndUnlock(now)
}

// tickAndUnlock does the work of tick. The caller holds s.mu, and tickAndUnlock releases it.
func (s *operatorInstance) tickAndUnlock(now time.Time) (idle bool) {
	defer s.mu.Unlock()

	if s.ended {
		return false
	}

	if cutOff := s.cutOff(); cutOff != s.out.cutOff {
		// Make the publisher send a heartbeat now.
		s.out.cutOff = cutOff
		s.out.heartbeatDue = true
	}

	s.out.tick(now)

	// A paginated node (flow.OrderBy) keeps running without subscribers, as long as it is placed here.
	alwaysOn := s.node.Op == flow.OpOrderBy && !s.instanceID.local && !s.host.onDemand(s.node.Name)
	if len(s.out.subscribers) > 0 || s.queries.Load() > 0 || alwaysOn && s.host.placedHere(s.key) != 0 {
		s.lastUsed = now
	}

	return now.Sub(s.lastUsed) > s.out.timing.expire
}

func (s *operatorInstance) close() {
	s.mu.Lock()
	if !s.ended {
		s.ended = true
		close(s.failed)
	}
	s.mu.Unlock()

	s.cancel()
}

func refusal(text string) *message { return &message{Type: answerRefused, Text: text} }

// refusalFor returns the refusal message for an error. If the error is a *wire.OperatorError, the reader receives it with its
// type.
func refusalFor(err error) *message {
	m := refusal(err.Error())
	errors.As(err, &m.Failure)
	return m
}

package link

import (
	"context"
	"hash/maphash"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A goroutine costs several times as much as a short turn. So one-way calls that would take turns at a grain anyway stand in
// one queue for that grain. The host of grains puts them there by Outbox.Queue. One goroutine, a worker, takes all that
// wait as one batch, and makes them one after the other (batch.go). When the queue is empty, it takes another.
//
// No queue waits for the calls of another: while a queue lacks a worker, a spare worker has been started.
//
// A queue closes when its running call is about to wait, or when the others have stood for tuning.TrayTime. Each call then
// gets a goroutine, and waits at the grain like any other: within the grain's bounds, and until its own deadline.

// queueShard has a part of an outbox's queues, chosen by the hash of the grain. No other lock is taken under mu.
type queueShard struct {
	mu          sync.Mutex
	all         map[uint64]*oneWayQueue // by the hash of the grain
	first, last *oneWayQueue            // the list of queues that lack a worker
	spare       bool                    // a worker was started, and has not taken a queue yet
	sweeping    bool                    // a sweep is due
	sweeps      uint32                  // how many sweeps there were
	_           [96]byte                // a cache line of its own
}

// oneWayQueue has the calls to one grain that have not begun. The lock of its shard guards it.
type oneWayQueue struct {
	outbox *Outbox
	to     wire.ID
	hash   uint64
	calls  *queueBuffers // nil when the worker has left
	next   *oneWayQueue  // in the shard's list of queues that lack a worker
	taken  bool          // by a worker
	closed bool          // it takes no more calls
}

// queueBuffers has the calls of a queue. Later queues use the same memory.
type queueBuffers struct {
	waiting []queuedCall // senders append to it
	// defaultDeadline is for the calls in waiting that have no deadline. It counts from the first of them, which saves the others
	// a reading of the clock.
	defaultDeadline time.Time

	_ [80]byte // senders write the fields above, and the worker those below

	// The worker claims the calls of batch without the lock, by raising claimed. Closing the queue claims all that are left.
	batch   []queuedCall
	claimed atomic.Int64
}

// queueBufferPool has empty buffers, for at most maxKeptCalls calls each.
var queueBufferPool = sync.Pool{New: func() any { return new(queueBuffers) }}

const maxKeptCalls = 1024

// queuedCall is a one-way call in a oneWayQueue.
type queuedCall struct {
	by          view.Grant
	inv         wire.Invocation
	values      *wire.Values
	deadline    time.Time
	size        int
	since       uint32 // queueShard.sweeps when it was queued
	hasDeadline bool   // of its own
}

var queueSeed = maphash.MakeSeed()

func (o *Outbox) shardOf(hash uint64) *queueShard {
	return &o.shards[hash%uint64(len(o.shards))]
}

// Queue is Send for a call that shares its grain's turn with no other. Deliver makes it.
func (o *Outbox) Queue(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error {
	size, err := o.weigh(ctx, to, inv)
	if err != nil {
		return err
	}

	// Whoever makes the call gives this room back.
	calls, bytes := o.bounds()
	if err := o.Reserve(size, calls, bytes); err != nil {
		return notAdmitted(to, inv, err)
	}

	call := queuedCall{by: by, inv: inv, values: wire.ValuesOf(ctx), size: size}
	call.deadline, call.hasDeadline = ctx.Deadline()
	o.put(to, &call)

	return nil
}

// put appends a call to the queue of its grain, and opens one if there is none.
func (o *Outbox) put(to wire.ID, call *queuedCall) {
	hash := maphash.Comparable(queueSeed, to)
	s := o.shardOf(hash)
	s.mu.Lock()
	defer s.unlock()

	in := s.all[hash]
	if in != nil && in.to != to { // another grain has the same hash
		s.close(in)
		in = nil
	}
	if in == nil {
		in = &oneWayQueue{outbox: o, to: to, hash: hash, calls: queueBufferPool.Get().(*queueBuffers)}
		s.open(in)
	} else {
		s.sweepLater()
	}

	b := in.calls
	if !call.hasDeadline {
		if b.defaultDeadline.IsZero() {
			b.defaultDeadline = time.Now().Add(DefaultTimeout)
		}
		call.deadline = b.defaultDeadline
	}

	call.since = s.sweeps
	b.waiting = append(b.waiting, *call)
}

// unlock unlocks mu, and starts a spare worker if one is needed.
func (s *queueShard) unlock() {
	start := s.first != nil && !s.spare
	s.spare = s.spare || start
	s.mu.Unlock()

	if start {
		go s.runWorker()
	}
}

// open adds a queue; mu is held.
func (s *queueShard) open(in *oneWayQueue) {
	if s.all == nil {
		s.all = map[uint64]*oneWayQueue{}
	}

	if s.first == nil {
		s.first = in
	} else {
		s.last.next = in
	}

	s.all[in.hash] = in
	s.last = in
}

// close removes a queue, and gives each call that is left in it a goroutine; mu is held.
func (s *queueShard) close(in *oneWayQueue) {
	if in.closed {
		return
	}
	in.closed = true
	delete(s.all, in.hash)

	b := in.calls
	claimed := min(b.claimed.Swap(math.MaxInt32), int64(len(b.batch)))
	for _, left := range [...][]queuedCall{b.batch[claimed:], b.waiting} {
		for _, call := range left {
			go in.outbox.deliverAlone(in.to, call)
		}
		clear(left)
	}
}

// oldest returns the first call that has not been claimed, or nil; mu is held. Only its field since may be read.
func (in *oneWayQueue) oldest() *queuedCall {
	b := in.calls
	if claimed := b.claimed.Load(); claimed < int64(len(b.batch)) {
		return &b.batch[claimed]
	}
	if len(b.waiting) > 0 {
		return &b.waiting[0]
	}

	return nil
}

func (in *oneWayQueue) close() {
	s := in.outbox.shardOf(in.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close(in)
}

// refill makes the calls that wait the next batch. If there are none, it closes the queue, and returns false. Only the worker calls
// it, when it is done with its batch.
func (in *oneWayQueue) refill() bool {
	s := in.outbox.shardOf(in.hash)
	s.mu.Lock()
	defer s.mu.Unlock()

	b := in.calls
	if !in.closed && len(b.waiting) > 0 {
		b.swap()
		return true
	}

	s.close(in)
	in.calls = nil

	b.waiting = b.waiting[:0]
	b.swap()
	if max(cap(b.batch), cap(b.waiting)) <= maxKeptCalls {
		queueBufferPool.Put(b)
	}

	return false
}

// swap replaces the batch, whose calls are over, by the calls that wait.
func (b *queueBuffers) swap() {
	b.batch, b.waiting = b.waiting, b.batch[:0]
	b.defaultDeadline = time.Time{}
	b.claimed.Store(0)
}

// runWorker makes calls until its queue is empty and no other queue lacks a worker.
func (s *queueShard) runWorker() {
	actor.DeepStack()

	batch := new(Batch)
	defer batch.abandon()

	for in := s.take(true); in != nil; in = s.take(false) {
		batch.deliverAll(in)
	}
}

// take returns a queue that lacks a worker, or nil. isSpare says that the caller has been the spare worker so far.
func (s *queueShard) take(isSpare bool) *oneWayQueue {
	s.mu.Lock()
	defer s.unlock()

	if isSpare {
		s.spare = false
	}

	in := s.first
	if in == nil {
		return nil
	}

	s.first = in.next
	in.next = nil
	in.taken = true
	if !in.closed {
		in.calls.swap()
	}

	return in
}

// sweepLater is called while a call stands behind another; mu is held.
func (s *queueShard) sweepLater() {
	if !s.sweeping {
		s.sweeping = true
		time.AfterFunc(tuning.Get().TrayTime/2, s.sweep)
	}
}

// sweep closes the queues in which a call has stood since before the last sweep. A queue that no worker has taken yet stays:
// it lacks only a processor.
func (s *queueShard) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.sweeping = false
	for _, in := range s.all {
		switch oldest := in.oldest(); {
		case oldest == nil:
		case in.taken && oldest.since != s.sweeps:
			s.close(in)
		default:
			s.sweepLater()
		}
	}

	s.sweeps++
}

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

// A goroutine costs several times as much as a short turn. So one-way calls that would run one at a time at a grain anyway wait
// in one queue for that grain. The grain host adds them with Outbox.Queue. One goroutine, a worker, takes all waiting calls as
// one batch, and runs them in order (oneway_batch.go). When the queue is empty, the worker takes another queue.
//
// No queue waits for the calls of another queue: while a queue lacks a worker, a standby worker (a new goroutine that has no
// queue yet) has been started.
//
// A queue closes when its running call is about to wait, or when its other calls have been queued for tuning.TrayTime. A timer,
// the sweep, looks for such calls. Each call of a closed queue gets a goroutine, and waits at the grain like any other call:
// within the grain's bounds, and until its own deadline.

// queueShard has a part of an outbox's queues, chosen by the hash of the grain. No other lock is taken under mu.
type queueShard struct {
	mu             sync.Mutex
	queues         map[uint64]*oneWayQueue // by the hash of the grain
	first, last    *oneWayQueue            // the list of queues that lack a worker
	workerStarting bool                    // a worker was started, and has not taken a queue yet
	sweepScheduled bool                    // a sweep is scheduled
	sweeps         uint32                  // how many sweeps have run
	_              [96]byte                // padding, so that each shard has its own cache line
}

// oneWayQueue has the calls to one grain that have not begun. The lock of its shard guards it.
type oneWayQueue struct {
	outbox *Outbox
	to     wire.ID
	hash   uint64
	calls  *queueBuffers // nil when the worker has left
	next   *oneWayQueue  // in the shard's list of queues that lack a worker
	taken  bool          // by a worker
	closed bool          // it accepts no more calls
}

// queueBuffers has the calls of a queue. Later queues use the same memory.
type queueBuffers struct {
	waiting []queuedCall // senders append to it
	// defaultDeadline is for the calls in waiting that have no deadline. It counts from the first of them, which saves a clock
	// read for each of the others.
	defaultDeadline time.Time

	_ [80]byte // padding: senders write the fields above, and the worker those below

	// The worker claims the calls of batch without the lock, by incrementing claimed. Closing the queue claims all that are left.
	batch   []queuedCall
	claimed atomic.Int64
}

// queueBufferPool has empty buffers, for at most maxPooledCalls calls each.
var queueBufferPool = sync.Pool{New: func() any { return new(queueBuffers) }}

const maxPooledCalls = 1024

// queuedCall is a one-way call in a oneWayQueue.
type queuedCall struct {
	grant         view.Grant
	inv           wire.Invocation
	values        *wire.Values
	deadline      time.Time
	size          int
	queuedAtSweep uint32 // queueShard.sweeps when it was queued
	hasDeadline   bool   // the call has its own deadline, not the default
}

var queueSeed = maphash.MakeSeed()

func (o *Outbox) shardOf(hash uint64) *queueShard {
	return &o.shards[hash%uint64(len(o.shards))]
}

// Queue is like Send, for a call that needs its grain's turn exclusively. Deliver runs the call.
func (o *Outbox) Queue(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error {
	size, err := o.checkAndMeasure(ctx, to, inv)
	if err != nil {
		return err
	}

	// The goroutine that runs the call releases this reservation.
	calls, bytes := o.bounds()
	if err := o.Reserve(size, calls, bytes); err != nil {
		return notAdmitted(to, inv, err)
	}

	call := queuedCall{grant: by, inv: inv, values: wire.ValuesOf(ctx), size: size}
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

	queue := s.queues[hash]
	if queue != nil && queue.to != to { // another grain has the same hash
		s.close(queue)
		queue = nil
	}
	if queue == nil {
		queue = &oneWayQueue{outbox: o, to: to, hash: hash, calls: queueBufferPool.Get().(*queueBuffers)}
		s.open(queue)
	} else {
		s.sweepLater()
	}

	b := queue.calls
	if !call.hasDeadline {
		if b.defaultDeadline.IsZero() {
			b.defaultDeadline = time.Now().Add(DefaultTimeout)
		}
		call.deadline = b.defaultDeadline
	}

	call.queuedAtSweep = s.sweeps
	b.waiting = append(b.waiting, *call)
}

// unlock unlocks mu, and starts a standby worker if one is needed.
func (s *queueShard) unlock() {
	start := s.first != nil && !s.workerStarting
	s.workerStarting = s.workerStarting || start
	s.mu.Unlock()

	if start {
		go s.runWorker()
	}
}

// open adds a queue; mu is held.
func (s *queueShard) open(queue *oneWayQueue) {
	if s.queues == nil {
		s.queues = map[uint64]*oneWayQueue{}
	}

	if s.first == nil {
		s.first = queue
	} else {
		s.last.next = queue
	}

	s.queues[queue.hash] = queue
	s.last = queue
}

// close removes a queue, and gives each call that is left in it a goroutine; mu is held.
func (s *queueShard) close(queue *oneWayQueue) {
	if queue.closed {
		return
	}
	queue.closed = true
	delete(s.queues, queue.hash)

	b := queue.calls
	claimed := min(b.claimed.Swap(math.MaxInt32), int64(len(b.batch)))
	for _, left := range [...][]queuedCall{b.batch[claimed:], b.waiting} {
		for _, call := range left {
			go queue.outbox.deliverAlone(queue.to, call)
		}
		clear(left)
	}
}

// oldest returns the first call that has not been claimed, or nil; mu is held. Only its field queuedAtSweep may be read.
func (q *oneWayQueue) oldest() *queuedCall {
	b := q.calls
	if claimed := b.claimed.Load(); claimed < int64(len(b.batch)) {
		return &b.batch[claimed]
	}
	if len(b.waiting) > 0 {
		return &b.waiting[0]
	}

	return nil
}

func (q *oneWayQueue) close() {
	s := q.outbox.shardOf(q.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close(q)
}

// refill turns the waiting calls into the next batch. If there are none, it closes the queue, and returns false. Only the worker
// calls it, when it is done with its batch.
func (q *oneWayQueue) refill() bool {
	s := q.outbox.shardOf(q.hash)
	s.mu.Lock()
	defer s.mu.Unlock()

	b := q.calls
	if !q.closed && len(b.waiting) > 0 {
		b.swap()
		return true
	}

	s.close(q)
	q.calls = nil

	b.waiting = b.waiting[:0]
	b.swap()
	if max(cap(b.batch), cap(b.waiting)) <= maxPooledCalls {
		queueBufferPool.Put(b)
	}

	return false
}

// swap replaces the batch, whose calls are over, by the waiting calls.
func (b *queueBuffers) swap() {
	b.batch, b.waiting = b.waiting, b.batch[:0]
	b.defaultDeadline = time.Time{}
	b.claimed.Store(0)
}

// runWorker runs calls until its queue is empty and no other queue lacks a worker.
func (s *queueShard) runWorker() {
	actor.DeepStack() // grows the stack in advance

	batch := new(Batch)
	defer batch.abandon()

	for queue := s.take(true); queue != nil; queue = s.take(false) {
		batch.deliverAll(queue)
	}
}

// take returns a queue that lacks a worker, or nil. isStandby reports whether the caller has been the standby worker so far.
func (s *queueShard) take(isStandby bool) *oneWayQueue {
	s.mu.Lock()
	defer s.unlock()

	if isStandby {
		s.workerStarting = false
	}

	queue := s.first
	if queue == nil {
		return nil
	}

	s.first = queue.next
	queue.next = nil
	queue.taken = true
	if !queue.closed {
		queue.calls.swap()
	}

	return queue
}

// sweepLater schedules a sweep. It is called when a call is queued behind another. mu is held.
func (s *queueShard) sweepLater() {
	if !s.sweepScheduled {
		s.sweepScheduled = true
		time.AfterFunc(tuning.Get().TrayTime/2, s.sweep)
	}
}

// sweep closes the queues in which a call has waited since before the last sweep. A queue that no worker has taken yet stays
// open, because it is only waiting for a CPU.
func (s *queueShard) sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.sweepScheduled = false
	for _, queue := range s.queues {
		switch oldest := queue.oldest(); {
		case oldest == nil:
		case queue.taken && oldest.queuedAtSweep != s.sweeps:
			s.close(queue)
		default:
			s.sweepLater()
		}
	}

	s.sweeps++
}

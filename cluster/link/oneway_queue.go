package link

import (
	"context"
	"hash/maphash"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A goroutine costs several times as much as a short turn. So one-way calls that would take turns at a grain anyway stand in
// one queue for that grain. The host of grains puts them there by Outbox.Queue. One goroutine, a worker, makes them one
// after the other, and then takes another queue.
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
	outbox      *Outbox
	hash        uint64
	first, last *queuedCall
	next        *oneWayQueue // in the shard's list of queues that lack a worker
	taken       bool         // by a worker
	closed      bool         // it takes no more calls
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
	calls, bytes := o.bounds()
	// Admit takes room in the outbox, which queuedCall.deliver gives back. The call is also its method's context, whose Done
	// closes the queue (queued_call.go).
	deadline, err := o.Admit(ctx, size, calls, bytes)
	if err != nil {
		return notAdmitted(to, inv, err)
	}
	o.put(&queuedCall{TimeLimit: TimeLimit{Parent: o.Life(), At: deadline}, by: by, to: to, inv: inv, size: size, values: wire.ValuesOf(ctx)})
	return nil
}

// put appends a call to the queue of its grain, and opens one if there is none. Grains with equal hashes share a queue.
func (o *Outbox) put(l *queuedCall) {
	hash := maphash.Comparable(queueSeed, l.to)
	s := o.shardOf(hash)
	s.mu.Lock()
	defer s.unlock()
	in := s.all[hash]
	if in == nil {
		in = &oneWayQueue{outbox: o, hash: hash}
		s.open(in)
	} else {
		s.sweepLater()
	}
	if in.first == nil {
		in.first = l
	} else {
		in.last.next = l
	}
	in.last, l.queue, l.since = l, in, s.sweeps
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
	s.all[in.hash], s.last = in, in
}

// close removes a queue, and gives each call that is left in it a goroutine; mu is held.
func (s *queueShard) close(in *oneWayQueue) {
	if in.closed {
		return
	}
	in.closed = true
	delete(s.all, in.hash)
	for in.first != nil {
		go in.pop().deliver()
	}
}

func (in *oneWayQueue) pop() *queuedCall {
	l := in.first
	if in.first, l.next = l.next, nil; in.first == nil {
		in.last = nil
	}
	return l
}

func (in *oneWayQueue) close() {
	s := in.outbox.shardOf(in.hash)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.close(in)
}

// runWorker makes calls until its queue is empty and no other queue lacks a worker.
func (s *queueShard) runWorker() {
	actor.DeepStack()
	l := s.next(nil)
	defer func() {
		if l != nil { // the method has ended the goroutine
			l.queue.close()
		}
	}()
	for ; l != nil; l = s.next(l.queue) {
		l.deliver()
	}
}

// next returns the next call for the worker of the queue in. If in is empty, next closes it and takes another queue. It
// returns nil if there is none. The spare worker passes nil.
func (s *queueShard) next(in *oneWayQueue) *queuedCall {
	s.mu.Lock()
	defer s.unlock()
	switch {
	case in == nil:
		s.spare = false
	case in.first != nil:
		return in.pop()
	default:
		s.close(in)
	}
	if in = s.first; in == nil {
		return nil
	}
	s.first, in.next, in.taken = in.next, nil, true
	return in.pop()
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
		switch {
		case in.first == nil:
		case in.taken && in.first.since != s.sweeps:
			s.close(in)
		default:
			s.sweepLater()
		}
	}
	s.sweeps++
}

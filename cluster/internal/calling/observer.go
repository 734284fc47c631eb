package calling

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// backlogCalls and backlogBytes limit the queue of one observer, both on the observer's node and on each node that calls it.
const backlogCalls, backlogBytes = 1024, 4 << 20

// Backlog is the queue of calls (wire.Told) for one observer, an object that receives one-way calls. Its owner is responsible for
// locking.
type Backlog struct {
	waiting []wire.Told
	bytes   int
}

// Len returns the number of queued calls.
func (q *Backlog) Len() int { return len(q.waiting) }

// Put queues a call. It returns false if the backlog is full.
func (q *Backlog) Put(t wire.Told) bool {
	if len(q.waiting) >= backlogCalls || len(q.waiting) > 0 && q.bytes+t.Size() > backlogBytes {
		return false
	}
	q.waiting, q.bytes = append(q.waiting, t), q.bytes+t.Size()
	return true
}

// Take removes and returns the oldest calls, up to a total of about maxBytes. It returns at least one call unless the backlog is
// empty.
func (q *Backlog) Take(maxBytes int) (calls []wire.Told) {
	n, size := 0, 0
	for n < len(q.waiting) && (n == 0 || size+q.waiting[n].Size() <= maxBytes) {
		size += q.waiting[n].Size() + 64
		q.bytes -= q.waiting[n].Size()
		n++
	}

	calls = q.waiting[:n:n]
	q.waiting = q.waiting[n:]
	if len(q.waiting) == 0 {
		q.waiting = nil
	}

	return calls
}

// Observer delivers calls to an observer on this node, in order and one at a time. Nothing waits for the observer, because it may
// hang.
type Observer struct {
	// End cancels the context of the running call, and drops the queued calls.
	End context.CancelFunc

	ctx     context.Context
	handler wire.Hear
	log     Logger

	mu      sync.Mutex
	backlog Backlog
	busy    bool // a goroutine is draining the backlog
}

// NewObserver returns an observer that ends, at the latest, when parent is done. Its failures are written to log.
func NewObserver(parent context.Context, handler wire.Hear, log Logger) *Observer {
	ctx, cancel := context.WithCancel(parent)
	return &Observer{End: cancel, ctx: ctx, handler: handler, log: log}
}

// Tell queues a call. It may be called from any goroutine. If the backlog is full, it drops the call and returns false.
func (o *Observer) Tell(t wire.Told) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	if !o.busy {
		o.busy = true
		go o.drain()
	}

	return o.backlog.Put(t)
}

// drain delivers calls until the backlog is empty. If the observer panics or exits the goroutine, a new goroutine takes over.
func (o *Observer) drain() {
	var next []wire.Told
	defer func() {
		if len(next) > 0 {
			o.logFailure(next[0], fmt.Errorf("it panicked: %v\n%s", recover(), debug.Stack()))
			go o.drain()
		}
	}()

	for next = o.next(); len(next) > 0; next = o.next() {
		if err := o.handler(wire.WithValues(o.ctx, next[0].Values), next[0]); err != nil && o.ctx.Err() == nil {
			o.logFailure(next[0], err)
		}
		clear(next) // The backlog's array would otherwise keep the arguments alive.
	}
}

// next dequeues one call. It returns an empty slice if there is none.
func (o *Observer) next() []wire.Told {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.ctx.Err() != nil {
		o.backlog = Backlog{}
	}

	o.busy = o.backlog.Len() > 0
	return o.backlog.Take(0)
}

func (o *Observer) logFailure(t wire.Told, err error) {
	o.log.Warn("an observer has failed", "method", uint64(t.Method), "error", err)
}

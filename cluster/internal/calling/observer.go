package calling

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// backlogCalls and backlogBytes are how much may wait for one observer, where it is and at each node that calls it.
const backlogCalls, backlogBytes = 1024, 4 << 20

// Backlog is the calls that wait for one observer. Its owner locks it.
type Backlog struct {
	waiting []wire.Told
	bytes   int
}

// Len is how many calls wait.
func (q *Backlog) Len() int { return len(q.waiting) }

// Put adds a call. It returns false if there is no room.
func (q *Backlog) Put(t wire.Told) bool {
	if len(q.waiting) >= backlogCalls || len(q.waiting) > 0 && q.bytes+t.Size() > backlogBytes {
		return false
	}
	q.waiting, q.bytes = append(q.waiting, t), q.bytes+t.Size()
	return true
}

// Take returns the first calls, of about that many bytes in all; at least one if there is any.
func (q *Backlog) Take(bytes int) (all []wire.Told) {
	n, size := 0, 0
	for n < len(q.waiting) && (n == 0 || size+q.waiting[n].Size() <= bytes) {
		size += q.waiting[n].Size() + 64
		q.bytes -= q.waiting[n].Size()
		n++
	}

	all = q.waiting[:n:n]
	q.waiting = q.waiting[n:]
	if len(q.waiting) == 0 {
		q.waiting = nil
	}

	return all
}

// Observer calls an observer of this node, in order and one call at a time. Nobody waits for it: it may hang.
type Observer struct {
	// End ends the context of the call that runs, and drops those that wait.
	End context.CancelFunc

	ctx  context.Context
	hear wire.Hear
	log  Logger

	mu      sync.Mutex
	backlog Backlog
	busy    bool // a goroutine works the backlog off
}

// NewObserver returns an observer that ends with life at the latest. Its failures go to log.
func NewObserver(life context.Context, hear wire.Hear, log Logger) *Observer {
	ctx, end := context.WithCancel(life)
	return &Observer{End: end, ctx: ctx, hear: hear, log: log}
}

// Tell queues a call, from any goroutine. It returns false if there is no room, and the call is dropped.
func (o *Observer) Tell(t wire.Told) bool {
	o.mu.Lock()
	defer o.mu.Unlock()

	if !o.busy {
		o.busy = true
		go o.work()
	}

	return o.backlog.Put(t)
}

// work ends when nothing waits. If the observer panics or ends the goroutine, another goroutine goes on.
func (o *Observer) work() {
	var next []wire.Told
	defer func() {
		if len(next) > 0 {
			o.failed(next[0], fmt.Errorf("it panicked: %v\n%s", recover(), debug.Stack()))
			go o.work()
		}
	}()

	for next = o.next(); len(next) > 0; next = o.next() {
		if err := o.hear(wire.WithValues(o.ctx, next[0].Values), next[0]); err != nil && o.ctx.Err() == nil {
			o.failed(next[0], err)
		}
		clear(next) // The backlog's array would keep the arguments.
	}
}

// next takes one call, or none.
func (o *Observer) next() []wire.Told {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.ctx.Err() != nil {
		o.backlog = Backlog{}
	}

	o.busy = o.backlog.Len() > 0
	return o.backlog.Take(0)
}

func (o *Observer) failed(t wire.Told, err error) {
	o.log.Warn("an observer has failed", "method", uint64(t.Method), "error", err)
}

package actor

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// Node.admit (serve.go) gives each admitted request to the node's workerPool, on the goroutine that reads the connection. The
// request waits in the queue of its connection. Workers take one request from each queue in turn, and run it with Node.execute.
// In-memory nodes keep no workers: each request gets a new goroutine there.

const (
	// maxIdleWorkers bounds the idle goroutines that a node keeps for future requests. Each costs a stack of 8 KiB.
	maxIdleWorkers = 1024
	// workerIdleTime is the minimum time for which an idle worker is kept.
	workerIdleTime = 5 * time.Second
	// requestsPerYield is how many requests a worker serves before it yields to other goroutines, above all to those that write
	// the replies.
	requestsPerYield = 16
)

// workerPool runs handlers on goroutines that serve one request after the other. A request thus gets a stack that has already
// grown and is in the CPU caches.
//
// Any handler may block, and no request may wait behind it. So while requests wait, one more worker stands by: it is
// runnable, and Go's scheduler runs it as soon as a processor is free. When that worker takes a request, it first wakes or
// starts the next standby. There is thus one worker for each blocked handler, one for each processor, and one more.
//
// Connections are served round-robin, so that a flood of requests on one connection does not delay the others.
type workerPool struct {
	maxIdle int // the maximum number of idle workers; if 0, each request gets its own goroutine

	mu          sync.Mutex
	first, last *requestQueue   // the non-empty queues, in round-robin order
	standby     bool            // a worker is about to take a request
	idle        []chan struct{} // the wake-up channels of the idle workers, capacity 1 each; the most recently idle worker is woken first
	unused      int             // the number of workers at the start of idle that have not been woken since the last sweep
	sweeper     *time.Timer     // nil while no worker is idle
	stopped     bool
	localQueue  requestQueue // the queue for this node's requests to itself
}

// requestQueue holds the requests of one connection that wait for a worker. They count as being served, so Config.InFlight
// bounds it.
type requestQueue struct {
	first, last *servedRequest
	next        *requestQueue
}

// run queues s for a worker, and returns at once.
func (c *workerPool) run(n *Node, s *servedRequest) {
	if c.maxIdle == 0 || !tuning.Get().KeepWorkers {
		go func() {
			DeepStack()
			n.execute(s)
		}()
		return
	}

	r := s.from.requestQueue
	if r == nil {
		r = &c.localQueue
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if r.first == nil {
		r.first = s
		r.last = s
		c.push(r)
	} else {
		r.last.next = s
		r.last = s
	}

	c.ensureStandby(n)
}

// push appends r to the round-robin order. c.mu is held.
func (c *workerPool) push(r *requestQueue) {
	if c.first == nil {
		c.first = r
		c.last = r
	} else {
		c.last.next = r
		c.last = r
	}
}

// ensureStandby wakes or starts a worker, if requests wait and no worker stands by. c.mu is held.
func (c *workerPool) ensureStandby(n *Node) {
	if c.standby || c.first == nil {
		return
	}

	c.standby = true
	if last := len(c.idle) - 1; last >= 0 {
		c.idle[last] <- struct{}{} // never blocks
		c.idle = c.idle[:last]
		c.unused = min(c.unused, last)
		return
	}

	go c.work(n)
}

// take returns the next request, or nil. wasStandby reports whether the calling worker was the standby.
func (c *workerPool) take(n *Node, wasStandby bool) *servedRequest {
	c.mu.Lock()
	defer c.mu.Unlock()

	if wasStandby {
		c.standby = false
	}

	r := c.first
	if r == nil {
		return nil
	}

	c.first = r.next
	r.next = nil
	s := r.first
	r.first = s.next
	s.next = nil

	if r.first != nil {
		c.push(r)
	}

	c.ensureStandby(n)
	return s
}

// work is a worker's goroutine. It serves requests until the queues are empty, and then sleeps until it is woken or ended.
func (c *workerPool) work(n *Node) {
	// The garbage collector halves a stack of which less than a quarter is in use. An idle worker would have to grow its stack
	// again for most handlers, which is a sixth of the work of a small call. This frame keeps enough of the stack in use.
	var frame [2304]byte
	keepOnStack(frame[:])
	wake := make(chan struct{}, 1)
	for {
		s := c.take(n, true)
		for served := 1; s != nil; served++ {
			n.execute(s)
			if served%requestsPerYield == 0 {
				runtime.Gosched()
			}
			s = c.take(n, false)
		}

		if !c.park(n, wake) {
			return
		}
		if _, ok := <-wake; !ok {
			return
		}
	}
}

// park parks a worker on the idle list. It returns false if the worker must exit instead.
func (c *workerPool) park(n *Node, wake chan struct{}) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stopped || len(c.idle) >= c.maxIdle {
		return false
	}

	c.idle = append(c.idle, wake)
	if c.sweeper == nil {
		c.unused = 1
		c.sweeper = time.AfterFunc(workerIdleTime, func() {
			c.sweep()
			n.served.shrink()
		})
	}

	return true
}

// sweep ends the workers that have been idle since the last sweep. Otherwise a node would keep the stacks from its peak load.
func (c *workerPool) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stopped {
		return
	}

	for _, wake := range c.idle[:c.unused] {
		close(wake)
	}

	c.idle = slices.Delete(c.idle, 0, c.unused)
	c.unused = len(c.idle)
	if c.unused == 0 {
		c.sweeper = nil
		return
	}

	c.sweeper.Reset(workerIdleTime)
}

// stop ends the idle workers. The others end when the queues are empty.
func (c *workerPool) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.stopped = true
	for _, wake := range c.idle {
		close(wake)
	}

	c.idle = nil
	if c.sweeper != nil {
		c.sweeper.Stop()
	}
}

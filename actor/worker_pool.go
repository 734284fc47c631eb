package actor

import (
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

// Node.admit (serve.go) gives each admitted request to the node's workerPool, on the goroutine that reads the connection.
// The request waits in the queue of its connection. Workers take one request from each queue in turn, and run it by Node.do.
// Nodes in memory keep no workers: each request gets a new goroutine there.

const (
	// maxIdleWorkers bounds the goroutines that a node keeps for requests to come.
	// One costs a stack of 8 KiB.
	maxIdleWorkers = 1024
	// workerIdleTime is how long one is kept without requests, at least.
	workerIdleTime = 5 * time.Second
	// requestsPerYield is how many requests a worker serves before it lets others run:
	// those who write the replies above all.
	requestsPerYield = 16
)

// workerPool runs handlers on goroutines that serve one request after the other. So a request finds a stack that has grown
// and is in the caches.
//
// Any handler may block, and no request may wait behind it. So while requests wait, one more worker stands by: it is
// runnable, and Go's scheduler runs it as soon as a processor is free. When that worker takes a request, it first wakes or
// starts the next standby. There is thus one worker for each blocked handler, one for each processor, and one more.
//
// Connections take turns, so that none waits for another's flood.
type workerPool struct {
	most int // the most idle workers that are kept; 0: each request gets a goroutine that ends with it

	mu          sync.Mutex
	first, last *requestQueue   // those that have requests, in the order of their turns
	standby     bool            // a worker is about to take a request
	idle        []chan struct{} // wake the idle workers, capacity 1 each; the worker that came last is woken first
	unused      int             // so many workers at the start of idle have not been woken since the last sweep
	sweeper     *time.Timer     // nil while nobody is idle
	stopped     bool
	own         requestQueue // of requests to oneself
}

// requestQueue holds the requests of one connection that wait for a worker. They count as being served, so Config.InFlight
// bounds it.
type requestQueue struct {
	first, last *served
	next        *requestQueue
}

// run queues s for a worker, and returns at once.
func (c *workerPool) run(n *Node, s *served) {
	if c.most == 0 || !tuning.Get().KeepWorkers {
		go func() {
			DeepStack()
			n.do(s)
		}()
		return
	}

	r := s.from.requestQueue
	if r == nil {
		r = &c.own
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

	c.call(n)
}

// push gives r the last turn. c.mu is held.
func (c *workerPool) push(r *requestQueue) {
	if c.first == nil {
		c.first = r
		c.last = r
	} else {
		c.last.next = r
		c.last = r
	}
}

// call wakes or starts a worker, if requests wait and no worker stands by. c.mu is held.
func (c *workerPool) call(n *Node) {
	if c.standby || c.first == nil {
		return
	}

	c.standby = true
	if last := len(c.idle) - 1; last >= 0 {
		c.idle[last] <- struct{}{} // has room
		c.idle = c.idle[:last]
		c.unused = min(c.unused, last)
		return
	}

	go c.work(n)
}

// take returns the next request, or nil. isNew says that the calling worker was the standby.
func (c *workerPool) take(n *Node, isNew bool) *served {
	c.mu.Lock()
	defer c.mu.Unlock()

	if isNew {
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

	c.call(n)
	return s
}

// work is a worker's goroutine. It serves requests until none waits, and then sleeps until it is woken or ended.
func (c *workerPool) work(n *Node) {
	// The collector halves a stack of which less than a quarter is in use. An idle worker would have to grow its stack again
	// for most handlers, which is a sixth of the work of a small call. This frame keeps enough of the stack in use.
	var frame [2304]byte
	occupy(frame[:])
	called := make(chan struct{}, 1)
	for {
		s := c.take(n, true)
		for served := 1; s != nil; served++ {
			n.do(s)
			if served%requestsPerYield == 0 {
				runtime.Gosched()
			}
			s = c.take(n, false)
		}

		if !c.rest(n, called) {
			return
		}
		if _, ok := <-called; !ok {
			return
		}
	}
}

// rest adds a worker to the idle ones. It returns false if the worker must end instead.
func (c *workerPool) rest(n *Node, called chan struct{}) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stopped || len(c.idle) >= c.most {
		return false
	}

	c.idle = append(c.idle, called)
	if c.sweeper == nil {
		c.unused = 1
		c.sweeper = time.AfterFunc(workerIdleTime, func() {
			c.sweep()
			n.served.shrink()
		})
	}

	return true
}

// sweep ends the workers that have been idle since the last sweep. Otherwise a node would keep the stacks of its busiest
// moment.
func (c *workerPool) sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stopped {
		return
	}

	for _, called := range c.idle[:c.unused] {
		close(called)
	}

	c.idle = slices.Delete(c.idle, 0, c.unused)
	c.unused = len(c.idle)
	if c.unused == 0 {
		c.sweeper = nil
		return
	}

	c.sweeper.Reset(workerIdleTime)
}

// stop ends the idle workers. The others end when no request waits.
func (c *workerPool) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.stopped = true
	for _, called := range c.idle {
		close(called)
	}

	c.idle = nil
	if c.sweeper != nil {
		c.sweeper.Stop()
	}
}

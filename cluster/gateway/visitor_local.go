package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves an API session's calls of grains on this silo. Such a call returns when its context ends, as a request to another
// silo does, even if the method keeps running. So the method runs on another goroutine. The client of a session enforces its own
// deadline.

// localServers has the functions for the link.Relay of an API session's calls.
type localServers struct {
	serve        func(ctx context.Context, request []byte) ([]byte, error)
	serveRequest func(ctx context.Context, request link.CallRequest) ([]byte, error) // nil if the silo has none
}

func newLocalServers(v *Visitor) (servers localServers) {
	servers.serve = func(ctx context.Context, request []byte) ([]byte, error) {
		c := v.host.callPool.get(v.host.KeepWorkers)
		c.encoded = request

		return v.serveUntilDeadline(ctx, c)
	}

	if v.Clients == nil || v.silo.ServeRequest == nil {
		return servers
	}

	servers.serveRequest = func(ctx context.Context, request link.CallRequest) ([]byte, error) {
		c := v.host.callPool.get(v.host.KeepWorkers)
		c.request = request

		return v.serveUntilDeadline(ctx, c)
	}

	return servers
}

// serveUntilDeadline serves a call, and waits until that is done or ctx ends.
func (v *Visitor) serveUntilDeadline(ctx context.Context, c *localCall) ([]byte, error) {
	c.apiSession = v
	c.ctx = ctx
	c.start()

	if !c.wait(ctx) {
		c.discard()
		return nil, ctx.Err()
	}

	defer v.host.callPool.put(c)
	if c.panicked != nil { // The router would retry some calls after an error.
		panic(c.panicked)
	}

	return c.reply, c.err
}

// localCall is a call that runs on another goroutine. Later calls reuse it, unless its caller has given up.
type localCall struct {
	done  chan struct{} // capacity one: the goroutine continues even if the caller has given up
	timer *time.Timer
	wake  chan struct{} // wakes its worker, with capacity one; nil if each call gets a new goroutine

	apiSession *Visitor
	ctx        context.Context
	encoded    []byte // nil if request has the call
	request    link.CallRequest

	reply         []byte
	err, panicked error
	returned      bool // false after a panic, or if the method has ended its goroutine
}

// newLocalCall returns an unused call. With withWorker it gets a worker, a goroutine that also runs the later calls. That saves
// growing a new stack for each call, which costs a tenth of a small HTTP request.
func newLocalCall(withWorker bool) *localCall {
	c := &localCall{done: make(chan struct{}, 1), timer: time.NewTimer(time.Hour)}
	c.timer.Stop()

	if withWorker {
		wake := make(chan struct{}, 1)
		c.wake = wake
		go actor.WithDeepStack(func() {
			for range wake {
				c.serve()
			}
		})
	}

	return c
}

func (c *localCall) start() {
	if c.wake != nil {
		c.wake <- struct{}{}
		return
	}

	go func() {
		actor.DeepStack()
		c.serve()
	}()
}

// discard lets the worker end, when it has finished its call.
func (c *localCall) discard() {
	if c.wake != nil {
		close(c.wake)
	}
}

func (c *localCall) serve() {
	defer func() { c.done <- struct{}{} }()
	defer c.apiSession.recoverPanic(session.ServiceCalls, &c.panicked)

	if c.encoded != nil {
		c.reply, c.err = c.apiSession.silo.ServeCall(c.ctx, c.encoded)
	} else {
		c.reply, c.err = c.apiSession.silo.ServeRequest(c.ctx, c.request)
	}

	c.returned = true
}

// wait returns false if ctx ends before the call is done.
func (c *localCall) wait(ctx context.Context) bool {
	// Calling Done of a link.TimeLimit, a context with a deadline, would allocate a context and a timer, so it is called only
	// after the time has run out.
	if limit, ok := wire.BeforeValues(ctx).(*link.TimeLimit); ok {
		c.timer.Reset(time.Until(limit.At))
		defer c.timer.Stop()

		select {
		case <-c.done:
			return true
		case <-c.timer.C:
		case <-limit.Parent.Done():
		}
	}

	select {
	case <-c.done:
		return true
	case <-ctx.Done():
		return false
	}
}

const maxPooledCalls = 64

// callPool is a pool of unused localCalls. It is not a sync.Pool, because channels and timers must not pass from one bubble of
// testing/synctest to another. The zero value is ready.
type callPool struct {
	mu     sync.Mutex
	all    []*localCall
	closed bool
}

// get returns an unused call. The parameter withWorker applies only if get has to create one.
func (s *callPool) get(withWorker bool) *localCall {
	s.mu.Lock()
	defer s.mu.Unlock()

	last := len(s.all) - 1
	if last < 0 {
		return newLocalCall(withWorker && tuning.Get().KeepWorkers)
	}

	c := s.all[last]
	s.all = s.all[:last]

	return c
}

// put returns a finished call to the pool.
func (s *callPool) put(c *localCall) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if !c.returned || s.closed || len(s.all) == maxPooledCalls {
		c.discard()
		return
	}

	*c = localCall{done: c.done, timer: c.timer, wake: c.wake}
	s.all = append(s.all, c)
}

// close ends the idle workers. The others end after their calls.
func (s *callPool) close() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, c := range s.all {
		c.discard()
	}

	s.all = nil
	s.closed = true
}

package gateway

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file serves a visitor's calls of grains on this silo. Such a call returns when its context ends, as a request to another silo
// does, even if the method goes on. So the method runs on another goroutine. The client of a session keeps its deadline itself.

// localServers has the functions for the link.Relay of a visitor's calls.
type localServers struct {
	serve        func(ctx context.Context, request []byte) ([]byte, error)
	serveRequest func(ctx context.Context, request link.CallRequest) ([]byte, error) // nil if the silo has none
}

func newLocalServers(v *Visitor) (servers localServers) {
	servers.serve = func(ctx context.Context, request []byte) ([]byte, error) {
		c := v.host.spareCalls.take()
		c.encoded = request

		return v.serveInTime(ctx, c)
	}

	if v.Clients == nil || v.silo.ServeRequest == nil {
		return servers
	}

	servers.serveRequest = func(ctx context.Context, request link.CallRequest) ([]byte, error) {
		c := v.host.spareCalls.take()
		c.request = request

		return v.serveInTime(ctx, c)
	}

	return servers
}

// localCall is a call that runs on another goroutine. Later calls use it again, unless its caller has given up.
type localCall struct {
	done  chan struct{} // capacity one: the goroutine ends even if the caller has given up
	timer *time.Timer

	encoded []byte // nil if request has the call
	request link.CallRequest

	reply         []byte
	err, panicked error
}

// serveInTime serves a call, and waits until that is done or ctx ends.
func (v *Visitor) serveInTime(ctx context.Context, c *localCall) ([]byte, error) {
	go v.serveLocal(ctx, c)
	if !c.wait(ctx) {
		return nil, ctx.Err()
	}

	defer v.host.spareCalls.put(c)
	if c.panicked != nil { // The router would repeat some calls after an error.
		panic(c.panicked)
	}

	return c.reply, c.err
}

func (v *Visitor) serveLocal(ctx context.Context, c *localCall) {
	defer func() { c.done <- struct{}{} }()
	defer v.recoverPanic(session.ServiceCalls, &c.panicked)
	actor.DeepStack()

	if c.encoded != nil {
		c.reply, c.err = v.silo.ServeCall(ctx, c.encoded)
	} else {
		c.reply, c.err = v.silo.ServeRequest(ctx, c.request)
	}
}

// wait returns false if ctx ends before the call is done.
func (c *localCall) wait(ctx context.Context) bool {
	// The limit's Done would allocate a context and a timer, so it is asked only when the time is over.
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

const maxSpareCalls = 64

// spareCalls has unused localCalls. It is not a sync.Pool, because channels and timers must not pass from one bubble of
// testing/synctest to another. The zero value is ready.
type spareCalls struct {
	mu  sync.Mutex
	all []*localCall
}

func (s *spareCalls) take() *localCall {
	s.mu.Lock()
	defer s.mu.Unlock()

	if last := len(s.all) - 1; last >= 0 {
		c := s.all[last]
		s.all = s.all[:last]
		return c
	}

	c := &localCall{done: make(chan struct{}, 1), timer: time.NewTimer(time.Hour)}
	c.timer.Stop()

	return c
}

func (s *spareCalls) put(c *localCall) {
	*c = localCall{done: c.done, timer: c.timer}

	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.all) < maxSpareCalls {
		s.all = append(s.all, c)
	}
}

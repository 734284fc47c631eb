package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// oneWayContext is the parent of a one-way method's turn. The deadline of a one-way call bounds only its delivery: nobody waits for the
// method, so nobody would learn that it was cut off. From its start the method has link.DefaultTimeout, or the rest of the caller's time
// if that is more.
//
// It has the values of the call, and ends with the host's life. Most methods never ask for their deadline, so that is computed on demand.
type oneWayContext struct {
	call  context.Context
	host  *Host
	began time.Duration // by Host.now; set before state is methodRuns
	state atomic.Uint32
	limit atomic.Pointer[methodLimit]
}

// The states of a oneWayContext.
const (
	methodWaits uint32 = iota
	methodRuns
	methodHasReturned
)

// methodLimit is the deadline of a one-way method.
type methodLimit struct {
	link.TimeLimit
	parent detachedContext
}

// newOneWayTurn returns an empty turn under a oneWayContext.
func newOneWayTurn(call context.Context, h *Host) *turn {
	both := new(struct { // one allocation
		turn   turn
		parent oneWayContext
	})
	both.parent.call = call
	both.parent.host = h
	both.turn.Context = &both.parent

	return &both.turn
}

// start begins the method's time, at a time of the leases' clock. The caller must call end when the method has returned.
func (c *oneWayContext) start(at time.Duration) {
	c.began = at + c.host.Views.Lull.Skipped() // see Host.now
	if at < 0 {                                // leases are switched off
		c.began = c.host.now()
	}

	c.state.Store(methodRuns)
}

func (c *oneWayContext) end() {
	c.state.Store(methodHasReturned)
	if limit := c.limit.Load(); limit != nil {
		limit.Cancel()
	}
}

// timeLeft returns what the method has left of link.DefaultTimeout.
func (c *oneWayContext) timeLeft() time.Duration {
	return link.DefaultTimeout - (c.host.now() - c.began)
}

// current returns the context that c stands for. Before start, only the loss of the turn asks for it.
func (c *oneWayContext) current() context.Context {
	if c.state.Load() == methodWaits {
		return c.host.life
	}

	if c.limit.Load() == nil {
		c.limit.CompareAndSwap(nil, c.newLimit())
	}

	limit := c.limit.Load()
	if c.state.Load() == methodHasReturned { // end may have come before the limit
		limit.Cancel()
	}

	return limit
}

func (c *oneWayContext) newLimit() *methodLimit {
	limit := &methodLimit{parent: detachedContext{c.host.life, c.call}}
	limit.Parent = &limit.parent
	limit.At = time.Now().Add(c.timeLeft())
	if deadline, ok := c.call.Deadline(); ok && deadline.After(limit.At) {
		limit.At = deadline
	}

	return limit
}

func (c *oneWayContext) Deadline() (time.Time, bool) { return c.current().Deadline() }

func (c *oneWayContext) Err() error {
	if c.limit.Load() == nil && c.state.Load() == methodRuns && c.host.life.Err() == nil && c.timeLeft() > 0 {
		return nil
	}

	return c.current().Err()
}

func (c *oneWayContext) Value(key any) any {
	if limit := c.limit.Load(); limit != nil {
		return limit.Value(key)
	}

	detached := detachedContext{c.host.life, c.call}
	return detached.Value(key)
}

func (c *oneWayContext) Done() <-chan struct{} {
	if c.state.Load() != methodHasReturned {
		c.call.Done() // tells the queue of one-way calls that the method is about to wait
	}

	return c.current().Done()
}

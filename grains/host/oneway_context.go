package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// oneWayContext is the parent context of a one-way method's turn. The deadline of a one-way call bounds only its delivery: the
// caller does not wait for the method, and so would never learn that it was cancelled. From its start, the method has
// link.DefaultTimeout, or the rest of the caller's time if that is longer.
//
// The context has the values of the call, and ends with the host's lifeCtx. Most methods never ask for their deadline, so it is
// computed on demand.
type oneWayContext struct {
	call      context.Context
	host      *Host
	startedAt time.Duration // by Host.now; set before state is methodRuns
	state     atomic.Uint32
	limit     atomic.Pointer[methodLimit]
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

// start starts the method's timeout. now is a reading of the lease clock. The caller must call end when the method has returned.
func (c *oneWayContext) start(now time.Duration) {
	c.startedAt = now + c.host.Views.Lull.Skipped() // see Host.now
	if now < 0 {                                    // leases are switched off
		c.startedAt = c.host.now()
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
	return link.DefaultTimeout - (c.host.now() - c.startedAt)
}

// current returns the context that c stands for. Before start, it is only needed if the turn is fenced.
func (c *oneWayContext) current() context.Context {
	if c.state.Load() == methodWaits {
		return c.host.lifeCtx
	}

	if c.limit.Load() == nil {
		c.limit.CompareAndSwap(nil, c.newLimit())
	}

	limit := c.limit.Load()
	if c.state.Load() == methodHasReturned { // end may have run before the limit was created
		limit.Cancel()
	}

	return limit
}

func (c *oneWayContext) newLimit() *methodLimit {
	limit := &methodLimit{parent: detachedContext{c.host.lifeCtx, c.call}}
	limit.Parent = &limit.parent
	limit.At = time.Now().Add(c.timeLeft())
	if deadline, ok := c.call.Deadline(); ok && deadline.After(limit.At) {
		limit.At = deadline
	}

	return limit
}

func (c *oneWayContext) Deadline() (time.Time, bool) { return c.current().Deadline() }

func (c *oneWayContext) Err() error {
	if c.limit.Load() == nil && c.state.Load() == methodRuns && c.host.lifeCtx.Err() == nil && c.timeLeft() > 0 {
		return nil
	}

	return c.current().Err()
}

func (c *oneWayContext) Value(key any) any {
	if limit := c.limit.Load(); limit != nil {
		return limit.Value(key)
	}

	detached := detachedContext{c.host.lifeCtx, c.call}
	return detached.Value(key)
}

func (c *oneWayContext) Done() <-chan struct{} {
	if c.state.Load() != methodHasReturned {
		c.call.Done() // tells the queue of one-way calls that the method is about to block
	}

	return c.current().Done()
}

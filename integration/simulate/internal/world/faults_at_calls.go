package world

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains"
)

// The faults crash-at-call and reset-at-call strike a silo just before or after it runs a method. Random times rarely hit those
// moments. Each method that has run so far is chosen equally often, so the rare ones get their share.

// callFaults has the faults that wait for a call. The zero value has none.
type callFaults struct {
	mu      sync.Mutex
	methods []string // those that have run
	waiting []*callFault
}

// callFault is a fault that waits for the next call of a method, on any silo of its site.
type callFault struct {
	method string
	before bool
	strike func(*node)
}

// callFaultTime is the least time for which such a fault waits.
const callFaultTime = 3 * time.Second

func crashAtCall(f fault) {
	awaitCall(f, oneIn(3), func(n *node) {
		if n.tell(order{how: byCrash, downtime: f.duration}) {
			time.Sleep(time.Microsecond) // The supervisor strikes meanwhile.
		}
	})
}

// resetAtCall loses the reply of a method that has run.
func resetAtCall(f fault) {
	awaitCall(f, false, func(n *node) {
		n.site.network.resetAll(n.addr, n.site.nodes())
		n.site.network.resetBoth(n.addr, clientAddr)
	})
}

func awaitCall(f fault, before bool, strike func(*node)) {
	all := &f.site.callFaults
	waiting := all.add(before, strike)
	defer all.remove(waiting)

	f.hold(max(f.duration, callFaultTime))
}

// add returns nil if no method has run yet.
func (c *callFaults) add(before bool, strike func(*node)) *callFault {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.methods) == 0 {
		return nil
	}

	f := &callFault{method: pick(c.methods...), before: before, strike: strike}
	c.waiting = append(c.waiting, f)

	return f
}

func (c *callFaults) remove(f *callFault) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.waiting = slices.DeleteFunc(c.waiting, func(other *callFault) bool { return other == f })
}

// take notes that a method runs, and returns a fault that has waited for this moment, or nil.
func (c *callFaults) take(method string, before bool) *callFault {
	c.mu.Lock()
	defer c.mu.Unlock()

	if !slices.Contains(c.methods, method) {
		c.methods = append(c.methods, method)
	}

	i := slices.IndexFunc(c.waiting, func(f *callFault) bool { return f.method == method && f.before == before })
	if i < 0 {
		return nil
	}

	f := c.waiting[i]
	c.waiting = slices.Delete(c.waiting, i, i+1)

	return f
}

// interceptor returns the incoming interceptor of a process, which sets the faults off.
func (n *node) interceptor(p *process) grains.Interceptor {
	reach := func(method string, before bool) {
		if p.dead.Load() {
			return
		}

		if f := n.site.callFaults.take(method, before); f != nil {
			n.w.note("* a fault strikes %s at %s (before it runs: %v)", n.addr, method, before)
			n.w.count("a fault strikes at a call")
			f.strike(n)
		}
	}

	return func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
		method := call.Grain.Kind() + "." + call.Method

		reach(method, true)
		err := next(ctx)
		reach(method, false)

		return err
	}
}

// repeatSomeCalls is an outgoing interceptor that sends some idempotent calls of grains twice, as their silo does after a lost reply.
// It leaves calls from outside alone, whose repetition would have to keep their id.
func repeatSomeCalls(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
	err := next(ctx)
	if err != nil || !call.Traits.Idempotent || call.InBlock || call.Caller.IsZero() || !oneIn(3) {
		return err
	}

	if repeated := next(ctx); !errors.Is(repeated, grains.ErrNotExecuted) {
		return repeated
	}

	return nil // The first execution has run.
}

// delaySomeCalls is an outgoing interceptor that lets calls overtake each other. It leaves those of grains and transactions alone,
// which would hold a turn or a lock meanwhile.
func delaySomeCalls(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
	if call.Caller.IsZero() && !call.InBlock && oneIn(2) {
		backoff.Sleep(ctx, upTo(100*time.Millisecond))
	}

	return next(ctx)
}

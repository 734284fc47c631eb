package host

import (
	"context"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A local call runs on its caller's goroutine, and so returns only when its method does. A method that has yielded its turn must
// reacquire it first. At the grain of a saga's run, that can take as long as a saga step. So the calls of the framework's own
// grains are detached: they run on another goroutine, and the caller returns when its context ends, as it would if the grain were
// remote.

// shouldDetach reports whether a local call to a grain of one of the framework's internal kinds (wire.KindOptions.Sealed) must be
// detached. Calls inside a transaction are not, because they keep their turn. Nor is background work, which limits the duration
// of its deliveries itself.
func shouldDetach(ctx context.Context, inv wire.Invocation) bool {
	switch inv.(type) {
	case *detachedCall, *wire.BackgroundCall:
		return false
	}

	return wire.BlockOf(ctx) == nil && !inv.Traits().Stream && !wire.IsAboutReminders(inv.Method()) && ctx.Done() != nil
}

// detachedCall is a call whose caller may return early. The method and the returning caller race to change its state, so the
// caller knows whether the method has begun.
type detachedCall struct {
	wire.Invocation
	state atomic.Uint32
}

// The states of a detachedCall. The state changes only once, from callWaits to one of the others.
const (
	callWaits uint32 = iota
	callHasBegun
	callIsAbandoned
)

// Run calls the method, unless the caller has already returned.
func (c *detachedCall) Run(ctx context.Context, impl any) error {
	c.state.CompareAndSwap(callWaits, callHasBegun)
	if c.state.Load() == callIsAbandoned {
		return context.Canceled
	}

	return c.Invocation.Run(ctx, impl)
}

// callDetached is callHere on another goroutine. It returns when ctx ends, at the latest.
func (h *Host) callDetached(ctx context.Context, callerGrant view.Grant, target wire.ID,
	inv wire.Invocation, root wire.BlockID, retry bool) (done bool, refused, err error) {
	type result struct {
		done         bool
		refused, err error
	}

	call := &detachedCall{Invocation: inv}
	results := make(chan result, 1) // capacity 1, so the goroutine ends even if the caller has returned
	go func() {
		var r result
		r.done, r.refused, r.err = h.callHere(ctx, callSiteOf(ctx, callerGrant), target, call, root, retry)
		results <- r
	}()

	select {
	case r := <-results:
		return r.done, r.refused, r.err
	case <-ctx.Done():
	}

	hasBegun := !call.state.CompareAndSwap(callWaits, callIsAbandoned)
	if hasBegun && !inv.Traits().ReadOnly { // The method reports its effects too late for the caller's turn.
		wire.RecordChange(ctx)
	}

	failure := &wire.CallError{To: target, Method: inv.Method().Info().Name, Ended: ctx.Err()}
	if hasBegun || retry {
		failure.Cause = wire.ErrUnknown
		failure.Call = root
		failure.Detail = "it has not answered before the context ended: " + context.Cause(ctx).Error()
	} else {
		failure.Cause = wire.ErrNotExecuted
		failure.Detail = wire.NoTurn + context.Cause(ctx).Error()
	}

	return true, nil, failure
}

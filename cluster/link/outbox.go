package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/martinelli-go/martinelli/cluster/internal/calling"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A one-way call returns to its caller at once, and the Outbox runs it later. Clients and the grain host use Send, which starts a
// goroutine for the call. The host also uses Queue (oneway_queue.go), whose calls share a goroutine.
//
// The embedded calling.Outbox counts the calls in flight. Its Begin reserves capacity for a call, or refuses the call, and
// creates the call's context. Its End releases the capacity and counts the outcome. End must be called exactly once, even if the
// method ends the goroutine with runtime.Goexit. An error of the call itself is only counted and logged.

// Outbox runs the one-way calls of a node in the background: the calls that are made on the node, and the calls that it has
// accepted for its grains and acknowledged before they ran. Its methods may be called from any goroutine. Each call that waits
// has a goroutine, and the limits keep the number of goroutines small.
type Outbox struct {
	// Calls and Bytes limit the number of calls in flight and the size of their encoded arguments. The defaults are 10,000 and 64
	// MiB.
	Calls, Bytes int
	// Limit is the maximum size of one call's arguments, in bytes.
	Limit  int
	Logger *slog.Logger
	// Deliver runs the calls of Queue. One invocation may run several calls: see [Batch].
	Deliver func(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error

	shards [4]queueShard
	calling.Outbox
}

var errTooLarge = fmt.Errorf("%w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)

// Send calls run in the background, for a one-way call that is made under ctx. run gets a context with the values and the
// deadline of ctx, or with DefaultTimeout if there is none. Cancelling ctx does not end it. An error means that the call was not
// started and never will be. It matches wire.ErrNotExecuted.
func (o *Outbox) Send(ctx context.Context, to wire.ID, inv wire.Invocation, run func(context.Context) error) error {
	size, err := o.checkAndMeasure(ctx, to, inv)
	if err != nil {
		return err
	}
	if err := o.Go(ctx, to, inv.Method().Info().Name, size, run); err != nil {
		return notAdmitted(to, inv, err)
	}

	return nil
}

// checkAndMeasure returns the size of a call's arguments, or an error if the call cannot be made.
func (o *Outbox) checkAndMeasure(ctx context.Context, to wire.ID, inv wire.Invocation) (int, error) {
	name, _ := wire.Describe(inv)
	if wire.BlockOf(ctx) != nil {
		return 0, &wire.CallError{To: to, Method: name, Cause: wire.ErrOneWayInBlock}
	}
	if ctx.Err() != nil {
		return 0, wire.Ended(ctx, to, name)
	}

	args := scratchPool.Get().(*[]byte)
	*args = inv.AppendArgs((*args)[:0])
	size := len(*args)

	if cap(*args) <= maxScratch {
		scratchPool.Put(args)
	}

	if o.Limit > 0 && size > o.Limit {
		return 0, &wire.CallError{To: to, Method: name, Cause: errTooLarge, Detail: fmt.Sprintf("arguments of %d bytes, of %d at most", size, o.Limit)}
	}

	return size, nil
}

func notAdmitted(to wire.ID, inv wire.Invocation, reason error) error {
	name, _ := wire.Describe(inv)
	if reason == calling.ErrStopped {
		return &wire.CallError{To: to, Method: name, Cause: reason}
	}
	return &wire.CallError{To: to, Method: name, Cause: wire.ErrOverloaded, Detail: reason.Error()}
}

func (o *Outbox) bounds() (calls, bytes int) {
	return cmp.Or(max(o.Calls, 0), calling.MaxCalls), cmp.Or(max(o.Bytes, 0), calling.MaxBytes)
}

// Go is like Send, for a call whose method and size are already known. An error means that the outbox has no capacity left.
func (o *Outbox) Go(ctx context.Context, to wire.ID, method string, size int, run func(context.Context) error) error {
	calls, bytes := o.bounds()
	callCtx, cancel, err := o.Begin(ctx, size, calls, bytes)
	if err != nil {
		return err
	}

	valuesCtx := wire.WithValues(callCtx, wire.ValuesOf(ctx))
	go func() {
		err := ErrTold // kept if the method ends the goroutine with runtime.Goexit
		defer func() { o.End(to, size, err) }()
		defer cancel()

		err = run(valuesCtx)
		if err != nil && err != ErrTold {
			err = o.logFailure(to, method, err)
		}
	}()

	return nil
}

// logFailure logs the error of a call, and returns it in the form in which it is counted.
func (o *Outbox) logFailure(to wire.ID, method string, err error) error {
	if stale, ok := errors.AsType[*Stale](err); ok {
		err = &stale.CallError
	}
	if o.Logger != nil {
		o.Logger.Debug("one-way call failed", "grain", to.String(), "method", method, "ran", calling.Failed(err, to), "error", err)
	}

	return err
}

// ErrTold is returned by the function given to Go if the call's sender learns the outcome in another way. The outbox then
// does not count the outcome.
var ErrTold = calling.ErrTold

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

// A one-way call returns to its caller at once, and the Outbox makes it later. Clients and the host of grains use Send,
// which starts a goroutine for the call. The host also uses Queue (oneway_queue.go), whose calls share one.
//
// The embedded calling.Outbox counts the calls on their way. Its Begin takes room for a call, or refuses it, and makes the
// call's context. Its End gives the room back and counts the outcome. It must follow exactly once, also if the method ends
// the goroutine by runtime.Goexit. An error of the call itself is only counted and logged.

// Outbox makes the one-way calls of a node in the background: those that are made on it, and those that it has
// taken in for its grains and answered before they ran. Its methods may be called from any goroutine. Each
// call that waits has a goroutine; the bounds are what keeps them few.
type Outbox struct {
	// Calls and Bytes bound what is on its way, in number and in encoded arguments. Default 10,000 and 64 MiB.
	Calls, Bytes int
	// Limit is the most that the arguments of one call may measure.
	Limit  int
	Logger *slog.Logger
	// Deliver makes the calls of Queue. It may make several at once: see [Batch].
	Deliver func(ctx context.Context, by view.Grant, to wire.ID, inv wire.Invocation) error

	shards [4]queueShard
	calling.Outbox
}

var errTooLarge = fmt.Errorf("%w: %w", wire.ErrTooLarge, wire.ErrNotExecuted)

// Send calls make in the background, for a one-way call that is made under ctx. make gets a context with the values and the
// deadline of ctx, or with DefaultTimeout if there is none. Cancelling ctx does not end it. An error says that the call is
// not on its way and never will be; it is wire.ErrNotExecuted.
func (o *Outbox) Send(ctx context.Context, to wire.ID, inv wire.Invocation, make func(context.Context) error) error {
	size, err := o.weigh(ctx, to, inv)
	if err != nil {
		return err
	}
	if err := o.Go(ctx, to, inv.Method().Info().Name, size, make); err != nil {
		return notAdmitted(to, inv, err)
	}

	return nil
}

// weigh returns the size of a call's arguments, or why the call cannot be made.
func (o *Outbox) weigh(ctx context.Context, to wire.ID, inv wire.Invocation) (int, error) {
	name, _ := wire.Describe(inv)
	if wire.BlockOf(ctx) != nil {
		return 0, &wire.CallError{To: to, Method: name, Cause: wire.ErrOneWayInBlock}
	}
	if ctx.Err() != nil {
		return 0, wire.Ended(ctx, to, name)
	}

	args := scratch.Get().(*[]byte)
	*args = inv.AppendArgs((*args)[:0])
	size := len(*args)

	if cap(*args) <= maxScratch {
		scratch.Put(args)
	}

	if o.Limit > 0 && size > o.Limit {
		return 0, &wire.CallError{To: to, Method: name, Cause: errTooLarge, Detail: fmt.Sprintf("arguments of %d bytes, of %d at most", size, o.Limit)}
	}

	return size, nil
}

func notAdmitted(to wire.ID, inv wire.Invocation, why error) error {
	name, _ := wire.Describe(inv)
	if why == calling.ErrStopped {
		return &wire.CallError{To: to, Method: name, Cause: why}
	}
	return &wire.CallError{To: to, Method: name, Cause: wire.ErrOverloaded, Detail: why.Error()}
}

func (o *Outbox) bounds() (calls, bytes int) {
	return cmp.Or(max(o.Calls, 0), calling.MaxCalls), cmp.Or(max(o.Bytes, 0), calling.MaxBytes)
}

// Go is Send for a call whose method and size are known already. An error says that there is no room.
func (o *Outbox) Go(ctx context.Context, to wire.ID, method string, size int, make func(context.Context) error) error {
	calls, bytes := o.bounds()
	own, cancel, err := o.Begin(ctx, size, calls, bytes)
	if err != nil {
		return err
	}

	valued := wire.WithValues(own, wire.ValuesOf(ctx))
	go func() {
		err := ErrTold // stays if the method ends the goroutine
		defer func() { o.End(to, size, err) }()
		defer cancel()

		err = make(valued)
		if err != nil && err != ErrTold {
			err = o.failed(to, method, err)
		}
	}()

	return nil
}

// failed logs the error of a call, and returns it as it is counted.
func (o *Outbox) failed(to wire.ID, method string, err error) error {
	if stale, ok := errors.AsType[*Stale](err); ok {
		err = &stale.CallError
	}
	if o.Logger != nil {
		o.Logger.Debug("a one-way call", "grain", to.String(), "method", method, "ran", calling.Failed(err, to), "error", err)
	}

	return err
}

// ErrTold is returned by the function given to Go if the call's sender learns the outcome in another way. The outbox then
// does not count the outcome.
var ErrTold = calling.ErrTold

package calling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	// ErrFinished is the error of work that uses the context of a transaction after its atomic block or its method has returned.
	ErrFinished = fmt.Errorf("the context belongs to a transaction, and its atomic block or method has returned. "+
		"Wait for the goroutine before returning, or make a durable call: %w", wire.ErrAborted)
	// ErrNotBegun is ErrFinished for a request that was refused before it was sent.
	ErrNotBegun = fmt.Errorf("%w: %w", ErrFinished, wire.ErrNotExecuted)
	// ErrUnfinished is the error of a transaction that was rolled back because work was still running in it.
	ErrUnfinished = fmt.Errorf("%w: %w", wire.ErrUnfinishedCall, wire.ErrAborted)
)

// Finished returns ErrNotBegun as the error of a call.
func Finished(grain wire.ID, inv wire.Invocation) error {
	return &wire.CallError{To: grain, Method: inv.Method().Info().Name, Cause: ErrNotBegun}
}

// Pending counts the calls and operations that are running in a transaction, so that it cannot commit without them. The zero value
// is open. It is safe for concurrent use. Its calls of faults.Is return true only in tests that disable a check on purpose.
type Pending struct{ state atomic.Int32 }

// closedBit is set in Pending.state by Close. The lower bits are the count.
const closedBit = 1 << 30

// Begin counts one piece of work, and reports whether it may run. If it may, the caller must call End afterwards.
func (p *Pending) Begin() bool {
	state := p.state.Add(1)
	if state&closedBit == 0 || faults.Is(faults.Lifetime) {
		return true
	}

	p.state.Add(-1)
	return false
}

// End ends one piece of work, and reports whether it ended before Close.
func (p *Pending) End() bool {
	state := p.state.Add(-1)
	return state&closedBit == 0 || faults.Is(faults.Lifetime)
}

// Run calls f between Begin and End. The error is ErrFinished if f did not run, or has succeeded after Close.
func (p *Pending) Run(ctx context.Context, f func(context.Context) error) (err error) {
	if !p.Begin() {
		return ErrFinished
	}
	defer func() {
		inTime := p.End()
		if !inTime && err == nil {
			err = ErrFinished
		}
	}()

	return f(ctx)
}

// Close refuses all further work, and reports whether any work is still running.
func (p *Pending) Close() (unfinished bool) {
	state := p.state.Or(closedBit)
	return state&^closedBit > 0 && state&closedBit == 0 && !faults.Is(faults.Unfinished)
}

// IsClosed reports whether Close was called.
func (p *Pending) IsClosed() bool {
	return p.state.Load()&closedBit != 0 && !faults.Is(faults.Lifetime)
}

// maxCancelledAttempts is how many consecutive attempts may lose a call because its context ended, before the transaction fails. A
// call is lost if it ends without an answer, so that its attempt cannot commit.
const maxCancelledAttempts = 3

// Cancellations detects the attempts of one transaction that had to abort only because the application cancelled a call, as
// errgroup does after an error, or gave it a timeout. Another attempt would probably fail in the same way. The zero value is
// ready to use.
type Cancellations struct{ consecutive uint8 }

// FinalError returns the error that ends the transaction although a call was lost, or nil if the usual retry rules apply. failure
// is the error of the attempt's atomic block, and lost is why the attempt cannot commit. Both may be nil.
func (c *Cancellations) FinalError(failure, lost error) error {
	call, ok := errors.AsType[*wire.CallError](lost)
	if !ok || call.Ended == nil {
		c.consecutive = 0
		return nil
	}

	// A silo may have cancelled the call itself, and a timeout may not recur. But a transient failure may also be the
	// application's own error, joined with the error of the call, and then it recurs in every attempt.
	c.consecutive = min(c.consecutive+1, maxCancelledAttempts)

	switch {
	case failure != nil && !isTransient(failure):
		return failure
	case c.consecutive < maxCancelledAttempts:
		return nil
	case failure == nil:
		return fmt.Errorf("the context of a call of %s.%s ended before its answer, so the transaction cannot commit: %w", call.To, call.Method, ErrUnfinished)
	case call.Ended == context.DeadlineExceeded && !errors.Is(failure, wire.ErrAborted):
		return fmt.Errorf("%w: %w", failure, wire.ErrAborted)
	}

	return failure
}

// AbortCause returns the error that forces a transaction's attempt to abort after a call was lost. iface is the called
// interface, and may be nil. A timeout counts for [Cancellations] only if the interface has location transparency
// (wire.Interface.Transparent). Programs with other interfaces rely on further attempts, for example during a failover.
func AbortCause(lost error, iface *wire.Interface) error {
	call, ok := lost.(*wire.CallError)
	if !ok || call.Ended != context.DeadlineExceeded || iface != nil && iface.Transparent {
		return lost
	}

	cause := *call
	cause.Ended = nil
	return &cause
}

// isTransient reports whether an error may not recur in another attempt. wire.Undone makes the error of a call that was not executed,
// and may succeed later, match wire.ErrAborted.
func isTransient(failure error) bool {
	transient := []error{context.Canceled, context.DeadlineExceeded, wire.ErrUnknown, wire.ErrAborted, wire.ErrFenced}
	return slices.ContainsFunc(transient, func(target error) bool { return errors.Is(wire.Undone(failure), target) })
}

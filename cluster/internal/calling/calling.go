package calling

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller's loop uses this file in three steps. After a try that may have run, it asks Repeats, and calls Again before the
// next try. After the last try, Earlier.Judge gives the error that the application sees. Then Earlier.Settle releases the
// call's id.

// DefaultTimeout bounds a call or a block whose context has no deadline.
const DefaultTimeout = 30 * time.Second

var errDefault = fmt.Errorf("%v have passed, which is the limit for a context without a deadline", DefaultTimeout)

// Bounded returns ctx, with the default limit if it has no deadline. Otherwise the function that it returns does nothing.
func Bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, DefaultTimeout, errDefault)
}

// HasID says whether a call gets an id of its own, by which its outcome can be asked for.
func HasID(ctx context.Context, t wire.Traits) bool {
	return !t.Stream && !t.OneWay && wire.BlockOf(ctx) == nil
}

type lacksIDKey struct{}

// WithID returns the context for a call from outside. The id is zero if the ledger could not be reached. An idempotent call is then
// not repeated, because its transaction would commit again.
func WithID(ctx context.Context, t wire.Traits, id wire.BlockID) context.Context {
	if id.IsZero() && t.Idempotent && HasID(ctx, t) {
		return context.WithValue(ctx, lacksIDKey{}, true)
	}
	return ctx
}

// Repeats says whether a call that may have run is sent again: outside of blocks, if that does no harm.
func Repeats(ctx context.Context, t wire.Traits) bool {
	// The calls that a grain makes never have an id, but may inherit the context.
	lacksID := ctx.Value(lacksIDKey{}) != nil && wire.TurnOf(ctx).IsZero()
	return (t.Idempotent && !lacksID || t.ReadOnly) && wire.BlockOf(ctx) == nil
}

// Earlier says whether an earlier try of a call may have run.
type Earlier uint8

const (
	// None says that no earlier try has run.
	None Earlier = iota
	// Known says that one may have, and cannot surprise the application: that uses txn.Retry, or the call changes nothing.
	Known
	// Hidden says that one may have changed something, and that the application was not told.
	Hidden
)

// Again prepares the repetition of a call. It keeps its id, so that its block commits once. A read needs no id.
func Again(t wire.Traits, id wire.BlockID) (_ Earlier, _ wire.BlockID, retry bool) {
	if t.ReadOnly {
		return Known, wire.BlockID{}, false
	}
	return Hidden, id, !id.IsZero()
}

// Judge turns the error of the last try into that of the call. A caller who is told that a call did not run makes it
// anew, and may pay twice. So that becomes wire.ErrUnknown if an earlier try may have run.
func (e Earlier) Judge(err error, to wire.ID, inv wire.Invocation, id wire.BlockID) error {
	if e == None || err == nil {
		return err
	}

	// Two sorts of errors suggest that nothing has run: ErrNotExecuted, and a refusal of this very call, as opposed to one
	// that its method has passed on. A refusal is replaced only if the application does not know of the earlier try.
	if !errors.Is(err, wire.ErrNotExecuted) && !(e == Hidden && isRefusalOf(to, err)) {
		return err
	}

	return wire.StillUnknown(err, to, inv, id)
}

// isRefusalOf says whether a call of a grain was rejected before its method ran, for a reason that another try would meet too.
func isRefusalOf(to wire.ID, err error) bool {
	last, ok := err.(*wire.CallError)
	if !ok || last.To != to || last.PassedOn {
		return false
	}

	return errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrNoSuchKind) || errors.Is(err, wire.ErrIncompatible) || errors.Is(err, wire.ErrCycle)
}

// IDs is what gives a node's calls their ids.
type IDs interface {
	// Answer notes that nobody will ask about an id, so that the ledger may forget it.
	Answer(wire.BlockID)
	// Gone drops a number that the ledger has forgotten.
	Gone(number uint64)
}

// Settle gives up the id of a call that has ended with err, unless err tells the application to ask by it.
func (e Earlier) Settle(ids IDs, id wire.BlockID, err error) {
	switch {
	case id.IsZero() || wire.AsksAbout(err, id):
	case e != None: // Until the earlier execution has surely ended, the ledger has to know that it may not commit.
		time.AfterFunc(DefaultTimeout, func() { ids.Answer(id) })
	default:
		ids.Answer(id)
	}

	if errors.Is(err, wire.ErrClientGone) { // The node was quiet for long, and many others came.
		ids.Gone(id.Client)
	}
}

// Logger is a part of *slog.Logger. Package slog would make a program for browsers larger.
type Logger interface {
	Warn(message string, attributes ...any)
}

package calling

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A caller's retry loop uses this file in three steps. After an attempt that may have run, it checks Repeats, and calls Again
// before the next attempt. After the last attempt, Earlier.Judge returns the error that the application sees. Finally,
// Earlier.Settle acknowledges the call's id.

// DefaultTimeout is the timeout of a call or a transaction whose context has no deadline.
const DefaultTimeout = 30 * time.Second

var errDefaultTimeout = fmt.Errorf("%v have passed, which is the limit for a context without a deadline", DefaultTimeout)

// Bounded applies DefaultTimeout to ctx if ctx has no deadline. Otherwise it returns ctx and a cancel function that does nothing.
func Bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, DefaultTimeout, errDefaultTimeout)
}

// HasID reports whether a call gets its own id, by which its outcome can be queried.
func HasID(ctx context.Context, t wire.Traits) bool {
	return !t.Stream && !t.OneWay && wire.BlockOf(ctx) == nil
}

type lacksIDKey struct{}

// WithID returns the context for a call that comes from outside the cluster. id is zero if the ledger could not be reached. In
// that case an idempotent call is not retried, because its transaction would commit again.
func WithID(ctx context.Context, t wire.Traits, id wire.BlockID) context.Context {
	if id.IsZero() && t.Idempotent && HasID(ctx, t) {
		return context.WithValue(ctx, lacksIDKey{}, true)
	}
	return ctx
}

// Repeats reports whether a call that may have run is retried. That is the case outside of transactions, if running the call
// again is harmless.
func Repeats(ctx context.Context, t wire.Traits) bool {
	// The calls that a grain makes never have an id, but may inherit the context.
	lacksID := ctx.Value(lacksIDKey{}) != nil && wire.TurnOf(ctx).IsZero()
	return (t.Idempotent && !lacksID || t.ReadOnly) && wire.BlockOf(ctx) == nil
}

// Earlier records whether an earlier attempt of a call may have run.
type Earlier uint8

const (
	// None means that no earlier attempt has run.
	None Earlier = iota
	// Known means that an earlier attempt may have run, but that this cannot surprise the application: either the application
	// uses txn.Retry, or the call changes nothing.
	Known
	// Hidden means that an earlier attempt may have changed something without the application's knowledge.
	Hidden
)

// Again prepares the retry of a call. The call keeps its id, so that its transaction commits only once. A read needs no id.
func Again(t wire.Traits, id wire.BlockID) (_ Earlier, _ wire.BlockID, retry bool) {
	if t.ReadOnly {
		return Known, wire.BlockID{}, false
	}
	return Hidden, id, !id.IsZero()
}

// Judge converts the error of the last attempt into the error of the call. A caller who learns that a call did not run will make
// it again, and might, for example, pay twice. So such an error becomes wire.ErrUnknown if an earlier attempt may have run.
func (e Earlier) Judge(err error, grain wire.ID, inv wire.Invocation, id wire.BlockID) error {
	if e == None || err == nil {
		return err
	}

	// Two kinds of errors suggest that nothing has run: ErrNotExecuted, and a refusal of this call itself, as opposed to a
	// refusal that its method has passed on. A refusal is replaced only if the application does not know about the earlier
	// attempt.
	if !errors.Is(err, wire.ErrNotExecuted) && !(e == Hidden && isRefusalOf(grain, err)) {
		return err
	}

	return wire.StillUnknown(err, grain, inv, id)
}

// isRefusalOf reports whether a call to a grain was rejected before its method ran, for a reason that would also apply to a
// retry.
func isRefusalOf(grain wire.ID, err error) bool {
	callErr, ok := err.(*wire.CallError)
	if !ok || callErr.To != grain || callErr.PassedOn {
		return false
	}

	return errors.Is(err, wire.ErrDenied) || errors.Is(err, wire.ErrNoSuchKind) || errors.Is(err, wire.ErrIncompatible) || errors.Is(err, wire.ErrCycle)
}

// IDs is the source of the ids of a node's calls.
type IDs interface {
	// Answer acknowledges an id: its outcome will not be queried any more, so the ledger may forget it.
	Answer(wire.BlockID)
	// Gone discards a client number that the ledger has forgotten.
	Gone(number uint64)
}

// Settle acknowledges the id of a call that has ended with err, unless err tells the application to query the outcome by that id.
func (e Earlier) Settle(ids IDs, id wire.BlockID, err error) {
	switch {
	case id.IsZero() || wire.AsksAbout(err, id):
	case e != None: // Until the earlier execution has certainly ended, the ledger must remember that it may not commit.
		time.AfterFunc(DefaultTimeout, func() { ids.Answer(id) })
	default:
		ids.Answer(id)
	}

	if errors.Is(err, wire.ErrClientGone) { // The node was idle for a long time, and many other clients have registered since.
		ids.Gone(id.Client)
	}
}

// Logger is a subset of the methods of *slog.Logger. Importing slog would make programs for browsers larger.
type Logger interface {
	Warn(message string, attributes ...any)
}

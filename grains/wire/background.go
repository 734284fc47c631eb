package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// Background work consists of the calls that silos make by themselves: reminder ticks, durable calls and event deliveries. The
// code that makes an attempt at such a call wraps its engine with InBackground. The wrapper marks the call as a BackgroundCall,
// which passes the method's timeout to the grain's host, and stops waiting if the method ignores the cancellation of its context.

// Limits holds the values of the timeout and tries directives of a method that silos call by themselves. Zero selects the
// default.
type Limits struct {
	Timeout time.Duration // per attempt, from the start of its turn
	Tries   int
}

const (
	// DefaultTimeout limits an attempt of a method that declares no timeout. The method's context does not report it as a
	// deadline, so the calls that the method makes keep their own timeout.
	DefaultTimeout = 24 * time.Hour
	// NoTimeout is for methods of the framework that bound their work themselves.
	NoTimeout time.Duration = -1
)

// LimitsOf returns the limits of a method.
func LimitsOf(h Handler) Limits {
	limits, _ := directivesOf(h)
	return limits
}

// directivesOf returns the settings from a method's directives that are not part of its Traits.
func directivesOf(h Handler) (limits Limits, ordered bool) {
	if m, ok := h.(interface{ directives() (Limits, bool) }); ok {
		return m.directives()
	}

	return Limits{}, false
}

func (m *Method[A, R]) directives() (Limits, bool) { return m.Limits, m.Ordered }

// Background is the metadata that is sent with one attempt of a tick, a durable call or an event delivery.
type Background struct {
	Timeout time.Duration // as in Limits
	// Keeper is the grain that stores the work item of the attempt: a reminder, a durable call, or the retry of a dead letter. ID
	// identifies the item within that grain. The method does not run if the item no longer exists when the turn starts. Keeper is
	// zero if there is nothing to check.
	Keeper ID
	ID     uint64
	Series *Series // may be nil
	// Position is the position of the attempt's [Cause], or 0 if it is unknown. It is sent in the call's Values.
	Position uint64
}

// Series lets one attempt carry a batch of further calls of the same method, whose result must be a bool. The grain's silo makes
// any number of them, in order, each only if the previous call returned true. The outcome of the attempt is that of the last call
// that was made. Silos of earlier releases make none of the further calls.
type Series struct {
	Args [][]byte // encoded
	// Passed is the number of calls that succeeded before the last one. If no reply arrived, more calls may have succeeded.
	Passed atomic.Int32
}

// Limit returns how long the method may run.
func (b Background) Limit() time.Duration {
	switch {
	case b.Timeout == 0:
		return DefaultTimeout
	case b.Timeout < 0:
		return 50 * 365 * 24 * time.Hour
	}

	return b.Timeout
}

// Longest returns the maximum duration of an attempt, which may wait up to 30 seconds for a silo, and as long again for its turn.
func (b Background) Longest() time.Duration { return time.Minute + b.Limit() + Grace }

// BackgroundCall is the invocation of one attempt of background work. Its context has no deadline.
//
// The host starts the method's timeout when the turn starts. The default timeout is not a deadline of the context: the calls that
// the method makes would inherit it, and two grains that wait for each other would wait for a day instead of 30 seconds.
type BackgroundCall struct {
	Invocation
	Background
	// May is called before the call is resent. If it returns an error, the call ends with that error. It may be nil.
	May func() error
}

// InBackground returns an engine whose calls are attempts of background work. They behave the same regardless of which silo hosts
// the grain. A method that ignores the cancellation of its context is left running, and its attempt fails. checkResend becomes
// BackgroundCall.May.
func InBackground(e Engine, b Background, checkResend func() error) Engine {
	return background{e, b, checkResend}
}

type background struct {
	Engine
	Background
	checkResend func() error
}

func (b background) Call(ctx context.Context, to ID, inv Invocation) error {
	bounded, cancel := context.WithTimeout(WithCause(ctx, b.Position), b.Longest())
	defer cancel()

	var err error
	returned := RunOrAbandon(bounded, func() {
		err = callCheckingDepth(WithoutDeadline(bounded), b.Engine, to, &BackgroundCall{inv, b.Background, b.checkResend})
	})
	switch {
	// err may be read only if the call has returned. A success counts even if it is late.
	case returned && (err == nil || bounded.Err() == nil):
		return err
		// The attempt was cancelled by the caller, and did not reach its timeout.
	case ctx.Err() != nil:
		return &CallError{To: to, Method: inv.Method().Info().Name, Cause: ErrUnknown, Detail: "the silo has stopped waiting for it", Ended: ctx.Err()}
	}

	return fmt.Errorf("%s has not answered within the timeout of %v. Make the method and OnActivate return when their context ends: %w",
		to, b.Limit(), context.DeadlineExceeded)
}

// Try is Call for one attempt of background work; see InBackground.
func Try[A, R any](ctx context.Context, r Ref, m *Method[A, R], args A, b Background) (R, error) {
	return Call(ctx, Ref{InBackground(r.resolveEngine(), b, nil), r.id}, m, args)
}

// WithoutDeadline returns a context that ends with ctx, but reports no deadline.
func WithoutDeadline(ctx context.Context) context.Context { return noDeadlineContext{ctx} }

type noDeadlineContext struct{ context.Context }

func (noDeadlineContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// These prefixes of CallError.Detail report why a call did not run. Callers match the text, because silos of earlier releases report
// the reason in no other way.
const (
	activatingPrefix = "activating "
	// NoTurn is the prefix that a host writes when a call has waited too long for its turn.
	NoTurn = "gave up waiting for its turn: "
	// NoCause is the prefix of the error of a variable that background work cannot use yet, because of its [Cause].
	NoCause = "gave up waiting for the transaction that caused this work: "
)

// Unactivated reports whether a call did not run because its grain failed to activate.
func Unactivated(err error) bool { return refusedWith(err, activatingPrefix) }

// OutageTime is how long background work that is [Interrupted] is retried without counting against its attempts.
const OutageTime = 5 * time.Minute

// Interrupted reports whether a method returned err because a grain that it called lost its silo, or because no replica had
// applied its [Cause] in time. If err does not settle that, Interrupted calls lostSilo, which reports whether the called grain
// has lost its silo. For the error of a transaction the callee is zero, because that error does not report which grain the
// transaction was waiting for.
func Interrupted(err error, lostSilo func(callee ID) bool) bool {
	call, _ := errors.AsType[*CallError](err)
	_, inDoubt := errors.AsType[*InDoubt](err)
	switch {
	case call != nil && strings.HasPrefix(call.Detail, NoCause):
		return true
	case call == nil || call.To.IsZero():
		return (inDoubt || errors.Is(err, ErrAborted)) && lostSilo(ID{})
	// PassedOn means that the failed call is one that the method made.
	case !call.PassedOn || errors.Is(err, ErrNoSuchKind):
		return false
	case call.Ended == nil && errors.Is(call, ErrUnknown): // the connection broke, or the callee's silo lost the right to run the turn (ErrFenced)
		return true
	}

	// A timeout or a refusal may just as well come from a grain that is slow or overloaded.
	return lostSilo(call.To)
}

// Busy reports whether a call did not run because other calls held its grain's turn for too long.
func Busy(err error) bool { return refusedWith(err, NoTurn) }

func refusedWith(err error, detail string) bool {
	call, ok := errors.AsType[*CallError](err)
	return ok && !call.PassedOn && errors.Is(call.Cause, ErrNotExecuted) && strings.HasPrefix(call.Detail, detail)
}

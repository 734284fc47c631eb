package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// Background work is the calls that silos make by themselves: ticks of reminders, durable calls, and deliveries of events.
// Whoever makes one try of such a call wraps its engine with InBackground. The wrapper marks the call as a BackgroundCall,
// which tells the grain's host the method's timeout, and stops waiting if the method ignores the end of its context.

// Limits are what the directives timeout and tries say of a method that silos call by themselves. Zero is the default.
type Limits struct {
	Timeout time.Duration // of one try, from the start of its turn
	Tries   int
}

const (
	// DefaultTimeout ends a try of a method that declares no timeout. The method's context does not show it as a deadline, so
	// the calls that the method makes keep their own limit.
	DefaultTimeout = 24 * time.Hour
	// NoTimeout is for methods of the framework that bound their work themselves.
	NoTimeout time.Duration = -1
)

// LimitsOf returns the limits of a method.
func LimitsOf(h Handler) Limits {
	limits, _ := directivesOf(h)
	return limits
}

// directivesOf returns what the directives of a method say beyond its Traits.
func directivesOf(h Handler) (limits Limits, ordered bool) {
	if m, ok := h.(interface{ directives() (Limits, bool) }); ok {
		return m.directives()
	}

	return Limits{}, false
}

func (m *Method[A, R]) directives() (Limits, bool) { return m.Limits, m.Ordered }

// Background is what travels with one try of a tick, a durable call or an event.
type Background struct {
	Timeout time.Duration // as in Limits
	// Keeper is the grain that stores what the try is made for: a reminder, a durable call, or the retry of a dead letter.
	// ID identifies that there. The method does not run if it is gone when the turn comes. Keeper is zero if there is
	// nothing to check.
	Keeper ID
	ID     uint64
	Series *Series // may be nil
	// Position is that of the try's [Cause], or 0 if it is unknown. It travels in the call's Values.
	Position uint64
}

// Series lets one try carry further calls of the same method, whose result must be a bool. The grain's silo makes as many of
// them as it likes, in order, each only if the call before has returned true. The try has the outcome of the last call that
// was made. Silos of earlier releases make none.
type Series struct {
	Args [][]byte // encoded
	// Passed is how many calls have succeeded before that last one. Without an answer, more may have.
	Passed atomic.Int32
}

// Limit is how long the method may run.
func (b Background) Limit() time.Duration {
	switch {
	case b.Timeout == 0:
		return DefaultTimeout
	case b.Timeout < 0:
		return 50 * 365 * 24 * time.Hour
	}

	return b.Timeout
}

// Longest is how long a try may take. It waits up to 30 seconds for a silo, and as long for its turn.
func (b Background) Longest() time.Duration { return time.Minute + b.Limit() + Grace }

// BackgroundCall is the invocation of such a try. Its context has no deadline.
//
// The host starts the method's timeout with the turn. The default timeout is no deadline of the context: the calls that
// the method makes would inherit it, and two grains that wait for each other would wait for a day instead of 30 seconds.
type BackgroundCall struct {
	Invocation
	Background
	// May is asked before the call is sent again, and ends it with its error. It may be nil.
	May func() error
}

// InBackground returns an engine whose calls are tries of background work. They behave the same whichever silo has the
// grain. A method that ignores the end of its context is left running, and its try has failed. may becomes
// BackgroundCall.May.
func InBackground(e Engine, b Background, may func() error) Engine { return background{e, b, may} }

type background struct {
	Engine
	Background
	may func() error
}

func (b background) Call(ctx context.Context, to ID, inv Invocation) error {
	bounded, cancel := context.WithTimeout(WithCause(ctx, b.Position), b.Longest())
	defer cancel()

	var err error
	returned := RunOrAbandon(bounded, func() {
		err = callCheckingDepth(WithoutDeadline(bounded), b.Engine, to, &BackgroundCall{inv, b.Background, b.may})
	})
	switch {
	// err may be read only if the call has returned. A success counts even if it is late.
	case returned && (err == nil || bounded.Err() == nil):
		return err
	// The caller has ended the try, and not its timeout.
	case ctx.Err() != nil:
		return &CallError{To: to, Method: inv.Method().Info().Name, Cause: ErrUnknown, Detail: "the silo has stopped waiting for it", Ended: ctx.Err()}
	}

	return fmt.Errorf("%s has not answered within the timeout of %v. Make the method and OnActivate return when their context ends: %w",
		to, b.Limit(), context.DeadlineExceeded)
}

// Try is Call for one try of background work; see InBackground.
func Try[A, R any](ctx context.Context, r Ref, m *Method[A, R], args A, b Background) (R, error) {
	return Call(ctx, Ref{InBackground(r.at(), b, nil), r.id}, m, args)
}

// WithoutDeadline returns a context that ends with ctx, and does not say when.
func WithoutDeadline(ctx context.Context) context.Context { return noDeadlineContext{ctx} }

type noDeadlineContext struct{ context.Context }

func (noDeadlineContext) Deadline() (time.Time, bool) { return time.Time{}, false }

// These prefixes of CallError.Detail say why a call did not run. Silos of earlier releases report that in no other way.
const (
	activating = "activating "
	// NoTurn is the prefix that a host writes when a call has waited too long for its turn.
	NoTurn = "gave up waiting for its turn: "
	// NoCause is the prefix of the error of a variable that background work cannot use yet, because of its [Cause].
	NoCause = "gave up waiting for the transaction that caused this work: "
)

// Unactivated says whether a call did not run because its grain failed to activate.
func Unactivated(err error) bool { return refusedWith(err, activating) }

// OutageTime is for how long background work that is [Interrupted] is repeated without using a try.
const OutageTime = 5 * time.Minute

// Interrupted says whether a method has returned err because a grain that it called lost its silo, or because no replica had
// its [Cause] in time. If the error leaves that open, it asks lostSilo.
// For a transaction the callee is zero, because its error does not say what it has waited for.
func Interrupted(err error, lostSilo func(callee ID) bool) bool {
	call, _ := errors.AsType[*CallError](err)
	_, inDoubt := errors.AsType[*InDoubt](err)
	switch {
	case call != nil && strings.HasPrefix(call.Detail, NoCause):
		return true
	case call == nil || call.To.IsZero():
		return (inDoubt || errors.Is(err, ErrAborted)) && lostSilo(ID{})
	case !call.PassedOn || errors.Is(err, ErrNoSuchKind):
		return false
	case call.Ended == nil && errors.Is(call, ErrUnknown): // the connection broke, or the called turn was fenced
		return true
	}

	// A timeout or a refusal may just as well come from a grain that is slow or overloaded.
	return lostSilo(call.To)
}

// Busy says whether a call did not run because other calls had its grain's turn for too long.
func Busy(err error) bool { return refusedWith(err, NoTurn) }

func refusedWith(err error, detail string) bool {
	call, ok := errors.AsType[*CallError](err)
	return ok && !call.PassedOn && errors.Is(call.Cause, ErrNotExecuted) && strings.HasPrefix(call.Detail, detail)
}

package wire

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
)

// This file implements location transparency (Interface.Transparent) for values, sizes and contexts. errorsignatures.go
// implements it for errors. A local call that succeeds still encodes nothing:
//
//   - The generated clone functions return the same value as a decoder would, using CloneTime and CloneError.
//   - Generated code computes an upper bound of the size of arguments and results. Only a value whose bound is over the limit is
//     encoded, to measure it. The caller's node checks both, so the grain's location cannot matter.
//   - The host hides the caller's context values from the grain: see Interface.HidesValue.

// CloneTime returns a time as it arrives at another silo: in UTC, and without a monotonic reading.
func CloneTime(v time.Time) time.Time {
	// Tests inject the fault Location to disable location transparency, here and below.
	if faults.Is(faults.Location) {
		return v
	}

	return v.UTC()
}

// UTCTimeCodec is TimeCodec for a package with location transparency.
func UTCTimeCodec() Codec[time.Time] {
	return Codec[time.Time]{Append: PutTime, Decode: TakeTime, Clone: CloneTime}
}

// CloneError returns an error inside a value as it arrives at another silo. t is the table with which the value is encoded.
func CloneError(err error, t *ErrorTable) error {
	if err == nil || faults.Is(faults.Location) {
		return err
	}

	return DecodeError(AppendError(nil, err, t), t)
}

// SmallMessage is the size in bytes up to which arguments and results are accepted regardless of Config.MaxMessage. Types that
// are never larger need no check.
const SmallMessage = 1 << 10

// RefSize returns an upper bound of the size of a reference as a field. v may be nil.
func RefSize(v Referrer) int {
	if v == nil {
		return 0
	}

	const framing = 64
	id := v.GrainID()
	return framing + len(id.Kind()) + len(id.Key())
}

// UnboundedIfDeep is deferred by the generated code that bounds the size of a recursive type. If Nest has panicked, it sets the
// bound to the largest int. The value is then encoded, which decides whether it is nested too deeply.
func UnboundedIfDeep(bound *int) {
	switch p := recover().(type) {
	case nil:
	case *NestedTooDeep:
		*bound = math.MaxInt
	default:
		panic(p)
	}
}

// limitBelow returns the limit for the arguments and results of e's calls if it is less than bound, and 0 otherwise.
func limitBelow(e Engine, bound int) int {
	if bound <= SmallMessage || faults.Is(faults.Location) {
		return 0
	}

	limit := messageLimit(e)
	if bound <= limit {
		return 0
	}
	return limit
}

// messageLimit returns the limit for the arguments and results of e's calls, or 0 if e does not know it yet.
func messageLimit(e Engine) int {
	limit := MaxChangeOf(e)
	if limit == 0 {
		return 0
	}

	return max(limit, SmallMessage)
}

const sizeAdvice = "at a time, or raise Config.MaxMessage on all silos and clients"

// checkArguments refuses a call whose arguments are over the limit. bound is an upper bound of their size.
func checkArguments(e Engine, to ID, inv Invocation, bound int) error {
	limit := limitBelow(e, bound)
	if limit == 0 {
		return nil
	}

	method := inv.Method().Info().Name
	size, err := argumentsSize(inv)
	if err != nil {
		return notSent(to, method, err)
	}
	if size <= limit {
		return nil
	}

	return argumentsTooLarge(to, method, size, limit)
}

func argumentsTooLarge(to ID, method string, size, limit int) error {
	return &CallError{
		To: to, Method: method, Cause: fmt.Errorf("%w: %w", ErrTooLarge, ErrNotExecuted),
		Detail: fmt.Sprintf("the arguments have %d bytes, and the limit is %d. Send less %s", size, limit, sizeAdvice),
	}
}

// argumentsSize encodes the arguments of a call to measure them. The error is a *NestedTooDeep.
func argumentsSize(inv Invocation) (_ int, err error) {
	defer recoverEncodingPanic(&err)
	return len(inv.AppendArgs(nil)), nil
}

// resultTooLarge returns the error of a call that has run, and whose result is over the limit.
func resultTooLarge(to ID, method string, limit int) error {
	return &CallError{
		To: to, Method: method, Cause: ErrTooLarge,
		Detail: fmt.Sprintf("the method ran, but its result is over the limit of %d bytes. Return less %s", limit, sizeAdvice),
	}
}

// normalizeTooLarge replaces the error with which another silo has withheld a large reply with the error that a local call gets.
// It returns any other error as it is.
func normalizeTooLarge(e Engine, iface *Interface, err error) error {
	call, ok := err.(*CallError)
	if !ok || call.Cause != ErrTooLarge || call.PassedOn || iface == nil || !iface.Transparent {
		return err
	}

	limit := messageLimit(e)
	if limit == 0 {
		return err
	}
	return resultTooLarge(call.To, call.Method, limit)
}

// HidesValue reports whether the grains of i must not see the value that their caller's context has under key. With location
// transparency they see only what a call from another silo carries. That is the transaction and the cause of a cancellation,
// besides the values that the turn's context provides itself. i may be nil.
func (i *Interface) HidesValue(key any) bool {
	if i == nil || !i.Transparent || faults.Is(faults.Location) {
		return false
	}

	_, isTransaction := key.(transactionKey)
	return !isTransaction && key != cancellationKey
}

// cancellationKey is the private key by which package context finds the nearest context that can be cancelled. context.Cause
// needs it, and without it each child context would start a goroutine.
var cancellationKey = findCancellationKey()

func findCancellationKey() any {
	probe := &keyProbe{Context: context.Background()}
	_ = context.Cause(probe)
	return probe.key
}

// keyProbe is a cancelled context that records the last key that it was asked for.
type keyProbe struct {
	context.Context
	key any
}

func (p *keyProbe) Err() error { return context.Canceled }

func (p *keyProbe) Value(key any) any {
	p.key = key
	return nil
}

// InterceptedKey is the key under which the context of a turn has a value if incoming interceptors run around its method.
type InterceptedKey struct{}

// localError is MethodError for a method that was called locally, and ran under ctx. With location transparency, incoming
// interceptors get the method's own error, as they do in a remote call. The host calls MethodError after them.
func localError(ctx context.Context, err error, t *ErrorTable) error {
	if t.convertsLocalErrors() && ctx.Value(InterceptedKey{}) != nil {
		return err
	}

	return MethodError(err, t)
}

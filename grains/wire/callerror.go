package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// A CallError tells a caller what went wrong with a call, as opposed to the error that the method returned. Its Cause often
// states the call's outcome: not executed, or unknown. This file also has its wire format, which appendErrorAt and decodeError
// (errors.go) use for the CallError inside an error.

// CallError is a failure of a call itself, and not an error that the called method returned. If PassedOn is set, it is the
// failure of a further call that the method made. Cause is one of this package's errors, or wraps one.
type CallError struct {
	To     ID
	Method string
	Cause  error
	// Call identifies the call for txn.Outcome, if its outcome is unknown and the call came from outside the cluster.
	Call BlockID
	// Detail describes what happened.
	Detail string
	// Ended is context.Canceled or context.DeadlineExceeded if the call ended because its context did, or because it reached the
	// default timeout for calls without a deadline. Otherwise it is nil. errors.Is matches it.
	Ended error
	// PassedOn reports whether the method, or its grain's OnActivate, made the failed call, and returned this error inside its
	// own.
	PassedOn bool
}

// advice tells a caller what it can do about a call whose outcome is unknown. Nodes recognize an encoded CallError by its text,
// so the encoded text keeps the wording of sentAdvice in all releases.
const (
	advice     = ". If the method changes data only in transactions, ask txn.Outcome what became of call %v, or repeat it with txn.Retry"
	sentAdvice = ". Ask txn.Outcome what became of call %v, or repeat it with txn.Retry"
)

func (e *CallError) Error() string { return e.text(advice) }

// sentText returns the text that goes into the encoding of err.
func sentText(err error, outcome knownOutcome) string {
	if call, ok := err.(*CallError); ok && outcome == outcomeAsStated {
		return call.text(sentAdvice)
	}
	return err.Error()
}

// isSentAs reports whether text is the text in the encoding of e. It recovers from panics, because the Error method of a cause
// may panic on values that were decoded from hostile input.
func (e *CallError) isSentAs(text string) (matches bool) {
	defer func() { _ = recover() }()
	return e.text(sentAdvice) == text
}

func (e *CallError) text(advice string) string {
	var b strings.Builder
	b.WriteString(e.To.String())
	if e.Method != "" {
		b.WriteString("." + e.Method)
	}

	b.WriteString(": ")
	detail := e.Detail
	if errors.Is(e.Cause, ErrUnknown) || errors.Is(e.Cause, ErrNotExecuted) {
		detail = WithoutFate(detail)
	}
	if detail != "" {
		b.WriteString(detail + ": ")
	}
	if e.Cause != nil {
		b.WriteString(e.Cause.Error())
	}
	if !e.Call.IsZero() {
		fmt.Fprintf(&b, advice, e.Call)
	}

	return b.String()
}

// WithoutFate removes the texts of ErrNotExecuted and ErrUnknown from the end of text. Use it when the text becomes the reason in
// another error. That error states its own outcome, which may be the opposite: if a query about a call was not executed, the
// outcome of the call is unknown.
func WithoutFate(text string) string {
	for {
		trimmed := text
		for _, outcome := range []error{ErrNotExecuted, ErrUnknown} {
			trimmed = strings.TrimSuffix(strings.TrimSuffix(trimmed, outcome.Error()), ": ")
		}

		if trimmed == text {
			return text
		}

		text = trimmed
	}
}

// Unwrap returns Cause.
func (e *CallError) Unwrap() error { return e.Cause }

// Is reports whether target is the context error that ended the call.
func (e *CallError) Is(target error) bool { return e.Ended != nil && target == e.Ended }

// EndOf returns CallError.Ended for a call that has timed out: the error of ctx, or else DeadlineExceeded.
func EndOf(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return context.DeadlineExceeded
}

// MarkEnded returns the error of an operation that has failed under ctx. If ctx has ended, the result also matches ctx.Err(), which
// context.Cause alone does not ensure. The text stays the same, and nil stays nil.
func MarkEnded(ctx context.Context, err error) error {
	if err == nil || ctx.Err() == nil || errors.Is(err, ctx.Err()) {
		return err
	}

	return &markedError{err, ctx.Err()}
}

// NotActivated returns the error of a call whose grain failed to activate with err. The call did not run, whatever err reports about
// calls that OnActivate made. NotActivated panics if a method of err panics.
func NotActivated(to ID, method string, err error, t *ErrorTable) *CallError {
	return &CallError{
		To:     to,
		Method: method,
		Cause:  fmt.Errorf("%w: %w", ErrNotExecuted, errorForCaller(err, t, methodNotRun)),
		Detail: activatingPrefix + to.String(),
	}
}

// maxCallDepth limits the depth to which nested CallErrors are encoded and decoded.
const maxCallDepth = 4

// sentCall is the wire format of a CallError.
type sentCall struct {
	to             ID
	method, detail string
	cause          []byte
	ended          uint64
	call           BlockID // for txn.Outcome, if the outcome is unknown
	own            bool
}

const endedCanceled, endedDeadline = 1, 2

// append appends the encoding. own is true if e is the failure of the call that is being answered, and not of one that the method
// made. t and outcome are passed on to the encoder of Cause. depth is the number of CallErrors that wrap e.
func (e *CallError) append(b []byte, own bool, t *ErrorTable, outcome knownOutcome, depth int) []byte {
	m := sentCall{to: e.To, method: e.Method, detail: truncateErrorText(e.Detail), call: e.Call, own: own}
	if e.Cause != nil {
		m.cause = appendErrorAt(nil, e.Cause, t, outcome, depth+1)
	}

	switch {
	case errors.Is(e.Ended, context.Canceled):
		m.ended = endedCanceled
	case e.Ended != nil:
		m.ended = endedDeadline
	}

	return putCallError(b, &m)
}

func decodeCallError(f Field, t *ErrorTable, depth int) (*CallError, error) {
	m, err := DecodeMessage(f, decodeSentCall)
	e := &CallError{To: m.to, Method: m.method, Detail: m.detail, Call: m.call, PassedOn: !m.own}
	if m.cause != nil {
		e.Cause = decodeError(m.cause, t, depth+1)
	} else {
		e.Cause = &RemoteError{"for a reason that is not known here"}
	}

	switch {
	case m.ended == endedCanceled:
		e.Ended = context.Canceled
	case m.ended != 0:
		e.Ended = context.DeadlineExceeded
	}

	return e, err
}

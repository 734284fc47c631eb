package wire

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// CallError is an error of a call that its method did not return, or one that it passes on of a call of its own. Cause is one of this package's, or wraps one.
type CallError struct {
	To     ID
	Method string
	Cause  error
	// Call names the call, when its fate is unknown and it came from outside: for txn.Outcome.
	Call BlockID
	// Detail says what happened.
	Detail string
	// Ended is context.Canceled or context.DeadlineExceeded where the call ended because its context had, or
	// because of the limit of one without a deadline; else nil. errors.Is finds it.
	Ended error
	// PassedOn: it is of a call that the method, or its grain's OnActivate, had made, and is a part of what that
	// returned.
	PassedOn bool
}

func (e *CallError) Error() string {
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
		fmt.Fprintf(&b, ". Ask txn.Outcome what became of call %v, or repeat it with txn.Retry", e.Call)
	}
	return b.String()
}

// WithoutFate takes from the end of a text what says whether some call was executed. Where it is the reason of another
// error, that says so itself, and may say the opposite: that a question about a call was not executed leaves unknown
// whether the call was.
func WithoutFate(text string) string {
	for {
		short := text
		for _, fate := range []error{ErrNotExecuted, ErrUnknown} {
			short = strings.TrimSuffix(strings.TrimSuffix(short, fate.Error()), ": ")
		}
		if short == text {
			return text
		}
		text = short
	}
}

// Unwrap returns Cause.
func (e *CallError) Unwrap() error { return e.Cause }

// Is says that e is the error of the context that ended it, too.
func (e *CallError) Is(target error) bool { return e.Ended != nil && target == e.Ended }

// EndOf is the Ended of a call that waited under ctx for as long as it may.
func EndOf(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return context.DeadlineExceeded
}

// NotActivated is the error of a call whose grain was not activated, because of err: it did not run, whatever
// err says of calls that OnActivate has made. It panics where err's own methods do.
func NotActivated(to ID, method string, err error, t *ErrorTable) *CallError {
	return &CallError{To: to, Method: method, Cause: fmt.Errorf("%w: %w", ErrNotExecuted, told(err, t, notRun)), Detail: activating + to.String()}
}

// maxCallDepth bounds how deep CallErrors inside of CallErrors are encoded and decoded.
const maxCallDepth = 4

// sentCall is a CallError as it travels.
type sentCall struct {
	to             ID
	method, detail string
	cause          []byte
	ended          uint64
	call           BlockID // for txn.Outcome, if its fate is unknown
	own            bool
}

const endedCanceled, endedDeadline = 1, 2

// append appends the encoding. Own says that it is of the very call whose error is encoded, and not of one that
// the method has made; depth is how many CallErrors are around it.
func (e *CallError) append(b []byte, own bool, t *ErrorTable, f fate, depth int) []byte {
	m := sentCall{to: e.To, method: e.Method, detail: shortened(e.Detail), call: e.Call, own: own}
	if e.Cause != nil {
		m.cause = appendErrorAt(nil, e.Cause, t, f, depth+1)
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

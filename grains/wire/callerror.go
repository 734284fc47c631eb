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

const (
	callKind, callKey, callMethod, callDetail, callCause, callEnded, callID, callOwn = 1, 2, 3, 4, 5, 6, 7, 8

	endedCanceled, endedDeadline = 1, 2
)

// append appends the encoding. Own says that it is of the very call whose error is encoded, and not of one that
// the method has made; depth is how many CallErrors are around it.
func (e *CallError) append(b []byte, own bool, t *ErrorTable, f fate, depth int) []byte {
	b = AppendString(b, callKind, e.To.kind)
	b = AppendString(b, callKey, e.To.key)
	b = AppendString(b, callMethod, e.Method)
	b = AppendString(b, callDetail, shortened(e.Detail))
	if e.Cause != nil {
		b = appendMessage(b, callCause, appendErrorAt(nil, e.Cause, t, f, depth+1))
	}
	switch {
	case errors.Is(e.Ended, context.Canceled):
		b = AppendUint(b, callEnded, uint(endedCanceled))
	case e.Ended != nil:
		b = AppendUint(b, callEnded, uint(endedDeadline))
	}
	if !e.Call.IsZero() {
		b = appendMessage(b, callID, putBlockID(nil, &e.Call))
	}
	return AppendBool(b, callOwn, own)
}

func decodeCallError(b []byte, t *ErrorTable, depth int) (e *CallError, own bool, err error) {
	e = &CallError{}
	err = EachField(b, func(f Field) (err error) {
		switch f.Number {
		case callKind:
			e.To.kind, err = f.String()
		case callKey:
			e.To.key, err = f.String()
		case callMethod:
			e.Method, err = f.String()
		case callDetail:
			e.Detail, err = f.String()
		case callCause:
			if e.Cause != nil {
				return f.Errorf("two causes")
			}
			var m []byte
			if m, err = f.Bytes(); err == nil {
				e.Cause = decodeError(m, t, depth+1)
			}
		case callEnded:
			var n uint64
			n, err = f.Uint()
			e.Ended = context.DeadlineExceeded
			if n == endedCanceled {
				e.Ended = context.Canceled
			}
		case callID:
			e.Call, err = DecodeMessage(f, decodeBlockID)
		case callOwn:
			own, err = f.Bool()
		}
		return err
	})
	if e.Cause == nil {
		e.Cause = &RemoteError{"for a reason that is not known here"}
	}
	e.PassedOn = !own
	return e, own, err
}

package actor

import (
	"errors"
	"fmt"
)

var (
	// ErrUnknown is the outcome of a request that was sent and not answered: the deadline passed, the caller cancelled, or the
	// peer is gone. The handler may have run. Retrying is safe only for idempotent requests.
	ErrUnknown = errors.New("outcome unknown")

	// ErrNotExecuted is the outcome of a request whose handler has not run and will not: refused, unreachable, overloaded,
	// stopped, unknown service. Retrying is safe.
	ErrNotExecuted = errors.New("not executed")
)

// CallError says which request ended in [ErrUnknown] or [ErrNotExecuted], and
// why.
type CallError struct {
	To      string // address of the peer
	Service Service
	Fate    error  // ErrUnknown or ErrNotExecuted
	Reason  string // what happened and, if possible, how to fix it
	Cause   error  // may be nil; the context's error if the context ended the wait
}

func (e *CallError) Error() string {
	if e.Cause == nil {
		return fmt.Sprintf("request to service %v of %s: %v: %s", e.Service, e.To, e.Fate, e.Reason)
	}
	return fmt.Sprintf("request to service %v of %s: %v: %s: %v", e.Service, e.To, e.Fate, e.Reason, e.Cause)
}

// Unwrap exposes Fate and Cause to errors.Is and errors.As.
func (e *CallError) Unwrap() []error {
	if e.Cause == nil {
		return []error{e.Fate}
	}
	return []error{e.Fate, e.Cause}
}

// TooLarge is the error for a payload over the limit. An oversized request is refused before it is sent, and the error matches
// [ErrNotExecuted]. If Reply is set, the handler ran, but its reply was too large to send.
type TooLarge struct {
	Size, Limit int // bytes
	Reply       bool
}

func (e *TooLarge) Error() string {
	if e.Reply {
		return fmt.Sprintf("the handler ran, but its answer of %d bytes is over the limit of %d: answer in pages or raise the limit (MaxMessage) on all nodes",
			e.Size, e.Limit)
	}

	return fmt.Sprintf("%v: payload of %d bytes is over the limit of %d: send it in parts or raise the limit (MaxMessage) on all nodes",
		ErrNotExecuted, e.Size, e.Limit)
}

// Unwrap makes a refused request match ErrNotExecuted.
func (e *TooLarge) Unwrap() error {
	if e.Reply {
		return nil
	}
	return ErrNotExecuted
}

// LimitReached reports which limit of a node caused a refusal. The request has definitely not been executed, and a later retry
// may succeed. See [Config] for the limits.
type LimitReached struct {
	What  string
	Limit int
}

func (e *LimitReached) Error() string {
	return fmt.Sprintf("overloaded: %s: the limit is %d: try again later", e.What, e.Limit)
}

// Unwrap makes the error match ErrNotExecuted.
func (e *LimitReached) Unwrap() error { return ErrNotExecuted }

// RemoteFailure is the error of a handler that ran on another node. The layer
// above decodes Payload, which is empty unless the handler's error had a
// WireError method.
type RemoteFailure struct {
	From    string // address
	Payload []byte
	Text    string
}

func (e *RemoteFailure) Error() string { return "from " + e.From + ": " + e.Text }

// WireError is implemented by a handler's error that has bytes to send to the caller. They arrive as the Payload of a
// [*RemoteFailure].
type WireError interface {
	error
	WireError() []byte
}

// PortInUse is returned by [Start] when the address to listen on is taken.
type PortInUse struct {
	Addr  string
	Cause error
}

func (e *PortInUse) Error() string {
	return fmt.Sprintf("address %s is in use by another process: stop it, or listen on another port: %v", e.Addr, e.Cause)
}

func (e *PortInUse) Unwrap() error { return e.Cause }

// Refuse creates the error that a handler returns when it has not executed the request. The caller receives an error that matches
// [ErrNotExecuted], and may retry. No other error of a handler becomes ErrNotExecuted, so that the outcome of a request made
// inside a handler is never mistaken for the handler's own outcome.
func Refuse(reason string) error { return &refusal{reason} }

type refusal struct{ reason string }

func (r *refusal) Error() string { return "refused: " + r.reason }

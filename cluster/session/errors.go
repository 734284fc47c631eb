package session

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/grains/wire"
)

var (
	// ErrOffline means that nothing was sent, because there is no session. It is a wire.ErrNotExecuted too.
	ErrOffline = fmt.Errorf("this node is offline. Try again when it is connected: %w", wire.ErrNotExecuted)
	// ErrClosed is the cause of a session that was closed without a reason, by either side.
	ErrClosed = errors.New("the session was closed")
	// ErrSilent is the cause of a session whose other side has stopped answering, or reading.
	ErrSilent = errors.New("the other side does not answer")
	// ErrProtocol is the cause of a session whose other side has violated the protocol.
	ErrProtocol = errors.New("the other side does not speak the protocol of sessions")
)

// Reason is why a session was refused. The numbers are part of the wire format.
type Reason uint8

// The reasons.
const (
	Denied        Reason = 1 // the application cannot authenticate the caller, or the login has expired
	Full          Reason = 2 // the silo has as many sessions as it allows
	Unavailable   Reason = 3 // the silo is starting or stopping
	Incompatible  Reason = 4 // the two sides share no version of the protocol
	WrongOrigin   Reason = 5 // the page comes from an origin that the silo does not allow
	Misconfigured Reason = 6 // the application has set up its handler wrongly
)

// Refused is the error of a session that the other side did not admit, or has ended on purpose. It is a
// wire.ErrNotExecuted, and a wire.ErrDenied too if the reason is Denied or WrongOrigin.
type Refused struct {
	Reason Reason
	// Detail is the other side's explanation.
	Detail string
}

func (e *Refused) Error() string {
	text := "the session was refused"
	if e.Detail != "" {
		text += ": " + e.Detail
	}

	switch e.Reason {
	case Denied:
		return text + ". Log in again"
	case Full, Unavailable:
		return text + ". Try another silo, or later"
	case Incompatible:
		return text + ". Upgrade the older side"
	case WrongOrigin:
		return text + ". Serve the page from the silo's origin, or allow its origin in Silo.Edges"
	}

	return text
}

// Is reports whether the refusal matches target, an error of package wire.
func (e *Refused) Is(target error) bool {
	return target == wire.ErrNotExecuted || target == wire.ErrDenied && (e.Reason == Denied || e.Reason == WrongOrigin)
}

// Lasting reports whether the refusal is permanent: retrying will not help until somebody fixes the cause.
func (e *Refused) Lasting() bool { return e.Reason != Full && e.Reason != Unavailable }

// notSentError returns the error of a message that was not sent because the session has ended. The cause is quoted and not
// wrapped, because it may be a wire.ErrUnknown, which would contradict that nothing was sent. WithoutFate removes the text of that
// error.
func notSentError(cause error) error {
	return fmt.Errorf("%s: %w", wire.WithoutFate(cause.Error()), ErrOffline)
}

// unansweredError returns the error of a request that may have arrived before the session ended.
func unansweredError(cause error) error {
	return fmt.Errorf("the session ended before the answer came (%s): %w", wire.WithoutFate(cause.Error()), wire.ErrUnknown)
}

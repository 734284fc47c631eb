package wire

import (
	"errors"
	"fmt"
	"strings"
)

// Denial is the error for a request that a rule or an authorization hook has refused. It is an ErrDenied.
type Denial struct {
	What string // the request, which may name the principal
	Why  error  // the error of the rule or the hook
}

// Denied returns a *Denial of a request, or nil if reason is nil.
func Denied(request fmt.Stringer, reason error) error {
	if reason == nil {
		return nil
	}
	return &Denial{request.String(), reason}
}

func (d *Denial) Error() string { return fmt.Sprintf("%s: %v: %v", d.What, d.Why, ErrDenied) }

// Unwrap returns Why and ErrDenied.
func (d *Denial) Unwrap() []error { return []error{d.Why, ErrDenied} }

// DenialReason returns the text of Why.
func (d *Denial) DenialReason() string {
	return strings.TrimSuffix(d.Why.Error(), ": "+ErrDenied.Error())
}

// reasonedError is an error that carries the reason that a rule or a hook gave for a refusal.
type reasonedError interface {
	error
	DenialReason() string
}

// receivedDenial is a Denial that was received over the wire, of which only the reason remains.
type receivedDenial string

func (d receivedDenial) Error() string        { return string(d) }
func (d receivedDenial) DenialReason() string { return string(d) }

// DenialReason returns the reason that a rule or a hook gave for refusing a request, or "" for other errors.
func DenialReason(err error) string {
	if !errors.Is(err, ErrDenied) || errors.Is(err, ErrNotExecuted) { // a rule whose read failed has not refused the request
		return ""
	}
	if d, ok := errors.AsType[reasonedError](err); ok {
		return d.DenialReason()
	}

	call, ok := errors.AsType[*CallError](err)
	if !ok || call.Cause != ErrDenied {
		return ""
	}

	// A silo answers a call with the text of its Denial. That text has the grain, optionally a method, and then the reason.
	_, afterGrain, _ := strings.Cut(call.Detail, " "+call.To.String())
	_, reason, _ := strings.Cut(afterGrain, ": ")
	return strings.TrimSuffix(reason, ": "+ErrDenied.Error())
}

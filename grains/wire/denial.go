package wire

import (
	"errors"
	"fmt"
	"strings"
)

// Denial says that a rule or a hook has refused a request. It is an ErrDenied.
type Denial struct {
	What string // the request, which may name the principal
	Why  error  // of the rule or the hook
}

// Denied returns a *Denial of a request, or nil if why is nil.
func Denied(request fmt.Stringer, why error) error {
	if why == nil {
		return nil
	}
	return &Denial{request.String(), why}
}

func (d *Denial) Error() string { return fmt.Sprintf("%s: %v: %v", d.What, d.Why, ErrDenied) }

// Unwrap returns Why and ErrDenied.
func (d *Denial) Unwrap() []error { return []error{d.Why, ErrDenied} }

// DenialReason returns the text of Why.
func (d *Denial) DenialReason() string {
	return strings.TrimSuffix(d.Why.Error(), ": "+ErrDenied.Error())
}

// reasonedError is an error that has the sentence of a rule or a hook.
type reasonedError interface {
	error
	DenialReason() string
}

// receivedDenial is what is left of a Denial that has come over the wire: its reason.
type receivedDenial string

func (d receivedDenial) Error() string        { return string(d) }
func (d receivedDenial) DenialReason() string { return string(d) }

// DenialReason returns the sentence with which a rule or a hook has refused a request; "" for other errors.
func DenialReason(err error) string {
	if !errors.Is(err, ErrDenied) || errors.Is(err, ErrNotExecuted) { // a rule that could not read has not refused
		return ""
	}
	if d, ok := errors.AsType[reasonedError](err); ok {
		return d.DenialReason()
	}

	call, ok := errors.AsType[*CallError](err)
	if !ok || call.Cause != ErrDenied {
		return ""
	}

	// A silo answers a call with the text of its Denial. That has the grain, perhaps a method, and then the reason.
	_, afterGrain, _ := strings.Cut(call.Detail, " "+call.To.String())
	_, reason, _ := strings.Cut(afterGrain, ": ")
	return strings.TrimSuffix(reason, ": "+ErrDenied.Error())
}

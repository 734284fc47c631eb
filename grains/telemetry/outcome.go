package telemetry

import (
	"errors"

	"github.com/martinelli-go/martinelli/grains"
)

// Outcome classifies how a call ended.
type Outcome string

// The outcomes.
const (
	OK      Outcome = "ok"      // it ran
	Failed  Outcome = "failed"  // it ran, and its method returned an error, or panicked
	Refused Outcome = "refused" // it did not run, and will not
	Unknown Outcome = "unknown" // it may or may not have run
)

// OutcomeOf returns the outcome of a call that ended with err. If err is the error of another call, which the method has passed
// on, the method ran.
func OutcomeOf(c grains.CallInfo, err error) Outcome {
	var call *grains.CallError
	switch {
	case err == nil:
		return OK
	case c.Incoming || !errors.As(err, &call) || call.PassedOn || call.To != c.Grain:
		return Failed
	case errors.Is(call.Cause, grains.ErrUnknown):
		return Unknown
	}

	for _, refusal := range refusals {
		if errors.Is(call.Cause, refusal) {
			return Refused
		}
	}

	return Failed
}

// refusals are errors of calls that did not run.
var refusals = []error{
	grains.ErrNotExecuted, grains.ErrNoSuchKind, grains.ErrDenied, grains.ErrCycle, grains.ErrIncompatible, grains.ErrFenced,
}

// classes are the values of error.type. The set stays small, whatever errors applications return.
var classes = []struct {
	target error
	name   string
}{
	{grains.ErrOverloaded, "overloaded"}, {grains.ErrNoLease, "no_lease"}, {grains.ErrNoSuchMethod, "no_such_method"},
	{grains.ErrNotActive, "not_active"},
	{grains.ErrTooLarge, "too_large"}, {grains.ErrNotExecuted, "not_executed"}, {grains.ErrNoSuchKind, "no_such_kind"}, {grains.ErrDenied, "denied"},
	{grains.ErrCycle, "cycle"}, {grains.ErrIncompatible, "incompatible"}, {grains.ErrPanic, "panic"},
	{grains.ErrStreamLost, "stream_lost"}, {grains.ErrFenced, "fenced"}, {grains.ErrUnknown, "unknown"},
}

// classOf returns the class of an error, which is "method" for an application's own error.
func classOf(err error) string {
	for _, c := range classes {
		if errors.Is(err, c.target) {
			return c.name
		}
	}

	return "method"
}

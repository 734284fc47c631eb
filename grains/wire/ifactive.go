package wire

import (
	"context"
	"errors"
	"fmt"
)

// A call that must not activate its grain has a flag in its method number. Each protocol and each silo that forwards the call keeps
// that number, whatever its release. The grain's silo finds the usual handler under it, and its host reads the flag.

// ifActiveFlag is above all method numbers.
const ifActiveFlag = 1 << 31

// ErrNotActive is grains.ErrNotActive, the error of a call through IfActive whose grain has no activation.
var ErrNotActive = fmt.Errorf("the grain is not active: %w", ErrNotExecuted)

// IfActive implements grains.IfActive: calls through references that are created from the result do not activate their grains.
//
//go:noinline
func IfActive(c Caller) Caller { return NewCaller(ifActiveEngine{optionEngine{referenceEngine(c)}}) }

// IsIfActive reports whether a method number is that of a call which must not activate its grain.
func IsIfActive(number uint32) bool { return number&ifActiveFlag != 0 }

// methodIfActive returns a method that may be called with the flag, or nil. The framework's own methods may not, because the
// checks of clients' calls (Closed and Renamed in client_calls.go) recognize them by their numbers.
func (k *GrainKind) methodIfActive(number uint32) Handler {
	switch {
	case k.Workers > 0:
		return nil
	case number < uint32(len(k.Methods)):
		return k.Methods[number]
	}

	return k.embedded[number]
}

// ifActiveEngine sets the flag in each call.
type ifActiveEngine struct{ optionEngine }

// Call implements Engine.
func (e ifActiveEngine) Call(ctx context.Context, to ID, inv Invocation) error {
	name := inv.Method().Info().Name
	kind, _ := e.inner().Hosted(to.kind)

	switch {
	case IsAboutReminders(inv.Method()) || IsOrdered(inv.Method()): // these run later, in any activation
		return inapplicable(to, name, "grains.IfActive does not apply to durable calls, ordered calls and reminders")
	case kind.grain != nil && (kind.grain.Sealed || kind.grain.Workers > 0): // the framework's internal kinds, and stateless workers
		return inapplicable(to, name, "grains.IfActive does not apply to workers, sagas, streams and presence")
	}

	plain, _ := CutIfActive(inv)
	err := e.inner().Call(ctx, to, OnlyIfActive(plain))

	// An iterator that had already begun was lost together with its activation.
	pull, isPull := plain.(interface{ first() bool })
	if isPull && !pull.first() && errors.Is(err, ErrNotActive) {
		return &CallError{To: to, Method: name, Cause: ErrStreamLost, Detail: "its grain has been deactivated"}
	}

	return withAdvice(err, "grains.IfActive needs a silo with a release after 0.5, and a grain that is not a worker")
}

// ifActiveCall is an invocation whose method number has the flag.
type ifActiveCall struct {
	Invocation
	method embeddedMethod
}

func (c *ifActiveCall) Method() Handler { return &c.method }

// OnlyIfActive returns an invocation that does not activate its grain.
func OnlyIfActive(inv Invocation) Invocation {
	info := inv.Method().Info()
	info.Number |= ifActiveFlag

	return &ifActiveCall{Invocation: inv, method: embeddedMethod{Handler: inv.Method(), info: info}}
}

// CutIfActive is the inverse of OnlyIfActive. It returns any other invocation as it is, and false.
func CutIfActive(inv Invocation) (plain Invocation, found bool) {
	if flagged, ok := inv.(*ifActiveCall); ok {
		return flagged.Invocation, true
	}

	return inv, false
}

package wire

// The reference options IfActive (ifactive.go) and Delayed (delayed.go) return a Caller whose engine wraps the engine of another
// Caller. So an option belongs to the references that are created from that Caller, and to nothing else: no context carries it,
// and RefType.Bind removes it.

// optionEngine is the common part of those engines.
type optionEngine struct{ Engine }

// inner returns the wrapped engine. A grain's engine is not known before its constructor has returned.
func (e optionEngine) inner() Engine { return Ref{engine: e.Engine}.resolveEngine() }

// MaxChange forwards to the wrapped engine, so that MaxChangeOf sees through the wrapper.
func (e optionEngine) MaxChange() int { return MaxChangeOf(e.inner()) }

// withoutOptions returns the engine that e wraps, or else e.
func withoutOptions(e Engine) Engine {
	for {
		wrapper, ok := e.(interface{ inner() Engine })
		if !ok {
			return e
		}
		e = wrapper.inner()
	}
}

// inapplicable returns the error of a call to which an option does not apply.
func inapplicable(to ID, method, reason string) error {
	return &CallError{To: to, Method: method, Cause: ErrNoSuchMethod, Detail: reason}
}

// withAdvice adds advice to the error with which a silo has refused a method that it does not know. Other errors are returned
// unchanged.
func withAdvice(err error, advice string) error {
	refusal, ok := err.(*CallError)
	if !ok || refusal.Cause != ErrNoSuchMethod || refusal.PassedOn {
		return err
	}

	advised := *refusal
	advised.Detail = advice + ": " + refusal.Detail

	return &advised
}

// Silos of release 0.5 know neither these method numbers nor ifActiveFlag, so they refuse the requests that they would misread.
const (
	// delayMethod is a second number of the method remind (reminder.go), under which delayed calls are stored.
	delayMethod = reservedMethods + 32
	// alwaysActiveMethod is the method that the reminder of an always-active grain calls.
	alwaysActiveMethod = reservedMethods + 33
)

// applicationMethod is the part of GrainKind.Method that looks up the method numbers which only the application's kinds have, and
// the framework's internal kinds (KindOptions.Sealed) lack. If it were inlined, each package that uses a kind would compile the
// method remind again.
//
//go:noinline
func (k *GrainKind) applicationMethod(number uint32) Handler {
	switch {
	case k.Sealed:
		return nil
	case number == delayMethod:
		return &remind
	case number == alwaysActiveMethod:
		return alwaysActiveTick()
	case IsIfActive(number):
		return k.methodIfActive(number &^ ifActiveFlag)
	}

	return k.embedded[number]
}

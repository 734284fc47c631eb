package wire

import (
	"context"
	"errors"
	"fmt"
)

// An observer is a callback object. A client or a grain registers it with Observe, and passes the ObserverRef to grains. A
// grain's stub calls Tell, which sends a notification (Told) to the observer's node and does not wait. That node calls the
// handler (Hear) that Observe registered, which decodes the arguments and calls the application's method. A call may be lost.

// ObserverRef identifies an observer: an object of a client or a grain, which grains call without waiting. The types that grainc
// generates for observer interfaces embed it. It is plain data that can be sent, stored and compared.
type ObserverRef struct {
	Node   string // the address of the node where the observer is
	Run    uint64 // the incarnation of that node: another incarnation may answer at the address later
	Number uint64 // unique within that incarnation; random, because anyone who knows it can call the observer
}

// IsZero reports whether r is the zero value, which identifies no observer.
func (r ObserverRef) IsZero() bool { return r == ObserverRef{} }

func (r ObserverRef) String() string {
	if r.IsZero() {
		return "no observer"
	}
	return fmt.Sprintf("observer %d of %s", r.Number%1000, r.Node) // others may see this text, and the full number is a secret
}

// Told is a notification: a call of an observer that is in flight.
//
//pb:options append=Append decode=DecodeTold
type Told struct {
	Method uint32  `pb:"1,always,cast"` // the method's number
	Args   []byte  `pb:"2"`
	Values *Values `pb:"3,get=valuesWithoutOrigin"` // the values of the caller's context, or nil
}

// valuesWithoutOrigin decodes request values, and drops the Origin that the sender claims in them.
func valuesWithoutOrigin(f Field) (*Values, error) {
	v, err := DecodeValues(f)
	return v.From(Origin{}), err
}

// Hear is the handler that delivers a call to an observer.
type Hear func(ctx context.Context, t Told) error

// ObserverHost is implemented by nodes that support observers.
type ObserverHost interface {
	// Observe registers an observer, and returns its reference. The node calls handler for each call, one at a time,
	// until stop is called.
	Observe(handler Hear) (ref ObserverRef, stop func(), err error)
	// Tell starts sending a call. Inside a transaction, the call is sent after the commit. An error means that the call was not
	// sent: ErrObserverGone, ErrOverloaded or ErrTooLarge.
	Tell(ctx context.Context, to ObserverRef, t Told) error
}

// TellerKey is the key of the ObserverHost in the context of a turn.
type TellerKey struct{}

// ErrObserverGone means that the observer was not called, because its client or grain has ended, or has stopped observing.
var ErrObserverGone = errors.New("the observer is gone. Forget the reference")

// ObserverMethod describes one method of an observer interface, with the type of its arguments.
type ObserverMethod[A any] struct {
	Number uint32
	Name   string
	Args   Codec[A]
	Do     func(ctx context.Context, impl any, a A)
	// BindArgs is as in [Method].
	BindArgs func(e Engine, a A) A
}

// ObserverHandler is an ObserverMethod, independent of its argument type.
type ObserverHandler interface {
	number() uint32
	deliver(ctx context.Context, e Engine, impl any, args []byte) error
}

func (m *ObserverMethod[A]) number() uint32 { return m.Number }

func (m *ObserverMethod[A]) deliver(ctx context.Context, e Engine, impl any, args []byte) error {
	a, err := m.Args.Decode(args)
	if err != nil {
		return &BadArguments{m.Name, err}
	}

	if m.BindArgs != nil {
		a = m.BindArgs(e, a)
	}

	m.Do(ctx, impl, a)
	return nil
}

// Tell calls a method of an observer, without waiting for it. ctx must be the context of a grain's method, or of a service
// (long-running application code on a silo).
func Tell[A any](ctx context.Context, to ObserverRef, m *ObserverMethod[A], args A) error {
	host, _ := ctx.Value(TellerKey{}).(ObserverHost)
	err := ErrUnsupported
	switch {
	case host == nil:
		err = fmt.Errorf("observers are called by grains and services, with the context of a method: %w", err)
	case ctx.Err() != nil:
		err = fmt.Errorf("the context had ended: %w: %w", MarkEnded(ctx, context.Cause(ctx)), ErrNotExecuted)
	case to.IsZero():
		err = ErrObserverGone
	default:
		err = host.Tell(ctx, to, Told{m.Number, m.Args.Append(nil, args), ValuesOf(ctx).ForObserver()})
	}

	if err != nil {
		return fmt.Errorf("calling %s of %v: %w", m.Name, to, err)
	}

	return nil
}

// Observe registers impl, which has the given methods, as an observer. It can be called through the returned reference until stop
// is called.
func Observe(c Caller, impl any, methods ...ObserverHandler) (ref ObserverRef, stop func(), err error) {
	if impl == nil {
		return ref, nil, &Invalid{What: "the observer", Value: "nil", Reason: "it could not be called", Example: "a struct with the methods of the interface"}
	}

	e := Of(c)
	host, ok := e.(ObserverHost)
	if !ok {
		if e == Engine(unboundEngine{}) {
			return ref, nil, fmt.Errorf("observing: %w", ErrUnbound)
		}
		return ref, nil, fmt.Errorf("observing: %w", ErrUnsupported)
	}

	return host.Observe(func(ctx context.Context, t Told) error {
		for _, m := range methods {
			if m.number() == t.Method {
				return m.deliver(ctx, e, impl, t.Args)
			}
		}

		return fmt.Errorf("the observer's build has no method number %d: %w", t.Method, ErrNoSuchMethod)
	})
}

// ObserverCounts counts the outcomes of the calls that a node has made to observers.
type ObserverCounts struct {
	Delivered uint64 // calls that are queued at the observer, or have run there
	Dropped   uint64 // calls that were lost, because the observer was slow or gone
	Gone      uint64 // observers that were found to be gone
}

// Size returns the approximate number of bytes in the arguments and values of the call.
func (t Told) Size() int {
	if t.Values == nil {
		return len(t.Args)
	}
	return len(t.Args) + t.Values.size + 8*len(t.Values.all)
}

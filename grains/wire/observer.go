package wire

import (
	"context"
	"errors"
	"fmt"
)

// An observer is a callback object. A client or a grain registers it with Observe, and passes the ObserverRef to grains. A
// grain's stub calls Tell, which sends a Told to the observer's node and does not wait. That node calls the Hear function
// which Observe gave it, and that decodes the arguments and calls the application's method. A call may be lost.

// ObserverRef names an observer: something that a client or a grain has, and that grains call without waiting. The types
// that grainc writes for observer interfaces embed it. It is data: it can be sent, stored and compared.
type ObserverRef struct {
	Node   string // the address of the node where the observer is
	Run    uint64 // the incarnation of that node: another one may answer at the address later
	Number uint64 // among the observers of that incarnation; random, because whoever has it can call the observer
}

// IsZero says whether r names nothing.
func (r ObserverRef) IsZero() bool { return r == ObserverRef{} }

func (r ObserverRef) String() string {
	if r.IsZero() {
		return "no observer"
	}
	return fmt.Sprintf("observer %d of %s", r.Number%1000, r.Node) // texts get to others, and the whole number is a secret
}

// Told is a call of an observer on its way.
//
//pb:options append=Append decode=DecodeTold
type Told struct {
	Method uint32  `pb:"1,always,cast"` // its number
	Args   []byte  `pb:"2"`
	Values *Values `pb:"3,get=valuesWithoutOrigin"` // those of the caller's context, nil for none
}

// valuesWithoutOrigin drops the origin that the sender names.
func valuesWithoutOrigin(f Field) (*Values, error) {
	v, err := DecodeValues(f)
	return v.From(Origin{}), err
}

// Hear calls an observer.
type Hear func(ctx context.Context, t Told) error

// ObserverHost is what nodes do for observers.
type ObserverHost interface {
	// Observe registers an observer, and returns its reference. The node calls hear for each call, one at a time, until
	// stop.
	Observe(hear Hear) (ref ObserverRef, stop func(), err error)
	// Tell starts to send a call, inside a transaction after its commit. An error says that it was not sent: ErrObserverGone, ErrOverloaded, ErrTooLarge.
	Tell(ctx context.Context, to ObserverRef, t Told) error
}

// TellerKey is the key by which contexts of turns yield an ObserverHost.
type TellerKey struct{}

// ErrObserverGone: the observer was not called, because its client or grain has ended, or does not observe any more.
var ErrObserverGone = errors.New("the observer is gone. Forget the reference")

// ObserverMethod describes one method of an observer interface, with the type of its arguments.
type ObserverMethod[A any] struct {
	Number uint32
	Name   string
	Args   Codec[A]
	Do     func(ctx context.Context, impl any, a A)
	// BindArgs is that of a Method.
	BindArgs func(e Engine, a A) A
}

// ObserverHandler is an ObserverMethod, whatever its types.
type ObserverHandler interface {
	number() uint32
	hear(ctx context.Context, e Engine, impl any, args []byte) error
}

func (m *ObserverMethod[A]) number() uint32 { return m.Number }

func (m *ObserverMethod[A]) hear(ctx context.Context, e Engine, impl any, args []byte) error {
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

// Tell calls a method of an observer, without waiting for it. Ctx is that of a grain's method, or of a silo's service.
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

// Observe lets impl, which has those methods, be called through the reference that it returns, until stop.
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
				return m.hear(ctx, e, impl, t.Args)
			}
		}

		return fmt.Errorf("the observer's build has no method number %d: %w", t.Method, ErrNoSuchMethod)
	})
}

// ObserverCounts says what became of the calls that a node has made to observers.
type ObserverCounts struct {
	Delivered uint64 // wait at the observer, or have run there
	Dropped   uint64 // were lost, because the observer was slow or gone
	Gone      uint64 // observers that were found to be gone
}

// Size is about how many bytes the arguments and values of the call take.
func (t Told) Size() int {
	if t.Values == nil {
		return len(t.Args)
	}
	return len(t.Args) + t.Values.size + 8*len(t.Values.all)
}

package host

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// intercepted runs a method with the incoming interceptors around it. It is apart from perform, so that a host without
// interceptors does not allocate its closures.
func intercepted(ctx context.Context, t *turn, impl any, r request) error {
	a := t.activation
	c := wire.CallInfo{Grain: a.id(), Method: r.name, Interface: r.method.Info().Of.GoName(), Traits: r.traits, Incoming: true, InBlock: r.in != nil}
	if t.from != nil {
		c.Caller = t.from.activation.id()
	} else if n := len(t.chain); n > 0 {
		c.Caller = t.chain[n-1].Grain
	}

	what := r.what // The closure would move all of r to the heap.
	err := wire.InterceptIncoming(ctx, a.host.Incoming, c, r.method, what, func(ctx context.Context) error {
		err := what.Run(ctx, impl)
		if err == nil {
			t.marks.set(returnedNil)
		}

		if f, ok := err.(*encodedError); ok {
			return f.error
		}

		return err
	})
	if err == nil {
		return nil
	}
	if s, ok := r.what.(*encodedCall); ok {
		return s.fail(err)
	}

	return wire.MethodError(err, r.method.ErrorTable()) // an interceptor's may be that of a call of its own
}

// AppendArgs appends the encoding of the arguments.
func (s *encodedCall) AppendArgs(b []byte) []byte { return append(b, s.args...) }

// EncodedResult is for wire.Interception.
func (s *encodedCall) EncodedResult() []byte { return s.result }

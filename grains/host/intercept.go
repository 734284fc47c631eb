package host

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// runIntercepted runs a method with the incoming interceptors around it. It is separate from perform, so that a host without
// interceptors does not allocate its closures.
func runIntercepted(ctx context.Context, t *turn, impl any, r request) error {
	a := t.activation
	c := wire.CallInfo{Grain: a.id(), Method: r.name, Interface: r.method.Info().Of.GoName(), Traits: r.traits, Incoming: true, InBlock: r.branch != nil}
	if t.callerTurn != nil {
		c.Caller = t.callerTurn.activation.id()
	} else if n := len(t.chain); n > 0 {
		c.Caller = t.chain[n-1].Grain
	}

	method := r.runner // The closure would move all of r to the heap.
	err := wire.InterceptIncoming(ctx, a.host.Incoming, c, r.method, method, func(ctx context.Context) error {
		err := method.Run(ctx, impl)
		if err == nil {
			t.flags.set(returnedNil)
		}

		if f, ok := err.(*encodedError); ok {
			return f.error
		}

		return err
	})
	if err == nil {
		return nil
	}
	if s, ok := r.runner.(*encodedCall); ok {
		return s.fail(err)
	}

	return wire.MethodError(err, r.method.ErrorTable()) // an interceptor's error may come from a call that it has made itself
}

// AppendArgs appends the encoding of the arguments.
func (s *encodedCall) AppendArgs(b []byte) []byte { return append(b, s.args...) }

// EncodedResult returns the encoded result, for wire.Interception.
func (s *encodedCall) EncodedResult() []byte { return s.result }

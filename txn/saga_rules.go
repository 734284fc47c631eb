package txn

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets permission checks inspect the calls of a run's grain: package rules and the hook Config.Authorize can ask which
// data or which signal a call carries.

// Declaration is for package rules. It returns the name of the kind of the saga's runs. id and data are zero values, which only
// convey the types of a run's id and data.
func (s SagaOf[T]) Declaration() (kind, id string, data T) { return SagaPrefix + s.name, id, data }

// Carried implements wire.Carrier. It returns the signal's value if the request names a signal, and else the run's data.
func (q sagaRequest) Carried(k wire.Kind) (encoded []byte, codec any) {
	p := k.Grain().Method(uint32(opStart)).(startMethod).program
	if q.Name != "" {
		return q.Data, p.signals[q.Name].codec
	}
	return q.Data, p.codec
}

// IsAsked is for the hook Config.Authorize, when the hook authorizes a call of a run's Signal method. It reports whether the call
// sends this signal. Give it the hook's context.
func (s SignalOf[V]) IsAsked(ctx context.Context) bool {
	call := wire.AskedOf(ctx)
	if call == nil {
		return false
	}

	args, _ := call.Arguments() // nil after an error
	request, ok := args.(sagaRequest)
	return ok && request.Name == s.name
}

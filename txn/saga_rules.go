package txn

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file lets permissions look into the calls of a run's grain: package rules and the hook Config.Authorize can ask which
// data or which signal a call brings.

// Declaration returns the kind of the saga's runs, and the types of their ids and data, for package rules.
func (s SagaOf[T]) Declaration() (kind, id string, data T) { return SagaPrefix + s.name, id, data }

// Carried implements wire.Carrier. It returns the signal's value if the request names a signal, and else the run's data.
func (q sagaRequest) Carried(k wire.Kind) (encoded []byte, codec any) {
	p := k.Grain().Method(uint32(opStart)).(startMethod).program
	if q.Name != "" {
		return q.Data, p.signals[q.Name].codec
	}
	return q.Data, p.codec
}

// IsAsked is for the hook Config.Authorize, when that is asked about a call of a run's method Signal. It says whether the
// call sends this signal. Give it the hook's context.
func (s SignalOf[V]) IsAsked(ctx context.Context) bool {
	a := wire.AskedOf(ctx)
	if a == nil {
		return false
	}

	args, _ := a.Arguments() // nil after an error
	q, ok := args.(sagaRequest)
	return ok && q.Name == s.name
}

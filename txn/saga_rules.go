package txn

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Declaration returns the kind of the saga's runs, and the types of their ids and data, for package rules.
func (s SagaOf[T]) Declaration() (kind, id string, data T) { return SagaPrefix + s.name, id, data }

// Carried implements wire.Carrier.
func (q sagaRequest) Carried(k wire.Kind) (encoded []byte, codec any) {
	p := k.Grain().Method(uint32(opStart)).(startMethod).program
	if q.Name != "" {
		return q.Data, p.signals[q.Name].codec
	}
	return q.Data, p.codec
}

// IsAsked says whether the call Signal that Config.Authorize is asked about sends this signal. Give it the hook's context.
func (s SignalOf[V]) IsAsked(ctx context.Context) bool {
	a := wire.AskedOf(ctx)
	if a == nil {
		return false
	}
	args, _ := a.Arguments() // nil after an error
	q, ok := args.(sagaRequest)
	return ok && q.Name == s.name
}

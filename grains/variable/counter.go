package variable

import (
	"context"
	"math"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// CounterHandle is a handle on a counter that goes up and down. Unlike a [GCounter], it has no Await, because its value can
// decrease.
type CounterHandle struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[int64]
	base
}

// Counter declares a counter.
func Counter(name string, options ...Option) Var[*CounterHandle] {
	return newVar(name, options, func(p Place, id wire.ID) *CounterHandle { return &CounterHandle{base: newBase(p, id)} })
}

// CounterKind returns the kind of a counter, for generated code.
func CounterKind(v Var[*CounterHandle]) wire.Kind {
	elem, counter := newCounter()
	return sourceKind(v, elem, counter)
}

// CounterKindBy returns the kind of a family of counters, for generated code.
func CounterKindBy[K comparable](f Family[K, *CounterHandle]) wire.Kind {
	elem, counter := newCounter()
	return sourceKindBy(f, elem, counter)
}

//go:noinline
func newCounter() (wire.Codec[int64], sourceLattice) {
	value := flow.CounterElements()
	return value.Codec(), asSource(newCounterLattice(), value)
}

// Add adds n, which may be negative. After an error that wraps grains.ErrUnknown the amount may have been added, so a retry may
// count twice. AddOnce avoids that.
func (h *CounterHandle) Add(ctx context.Context, n int64) error {
	if _, err := latticeOf[*counterLattice](h.base); err != nil {
		return err
	}
	return h.engine.Mutate(ctx, h.id, crdt.CounterOp{N: n}.Append(nil))
}

// AddOnce is like Add, but counts only once, however often it is called with the same [Once].
func (h *CounterHandle) AddOnce(ctx context.Context, once *Once, n int64) error {
	if _, err := latticeOf[*counterLattice](h.base); err != nil {
		return err
	}
	return h.mutateOnce(ctx, once, crdt.CounterOp{N: n}.Append(nil))
}

// Value returns the sum of all additions that the nearest replica has seen.
func (h *CounterHandle) Value(ctx context.Context) (n int64, err error) {
	return askFor(ctx, h.base, askValue, int64Codec, (*crdt.Counter).Value)
}

// counterLattice is the wire.Lattice of a counter.
type counterLattice = typedLattice[*crdt.Counter, crdt.CounterOp]

func newCounterLattice() *counterLattice {
	states := crdt.CodecOf(crdt.DecodeCounter)
	ops := wire.Codec[crdt.CounterOp]{Append: func(b []byte, op crdt.CounterOp) []byte { return op.Append(b) }, Decode: crdt.DecodeCounterOp}
	return &counterLattice{
		states: states, ops: ops,
		hasContent: func(c *crdt.Counter) bool { return c.Value() != 0 },
		answers:    singleAnswer(askValue, int64Codec, (*crdt.Counter).Value),
		operations: &typedOperations[*crdt.Counter, *crdt.Counter, crdt.CounterOp]{
			ops: ops, deltas: states,
			prepare: prepareNothing[*crdt.Counter, crdt.CounterOp],
			admit:   crdt.CounterOp.Admit,
			effect:  effectWithRow(crdt.CounterOp.Effect),
		},
	}
}

// effectWithRow adapts the Effect of a counter's operation to typedOperations.effect. The writer state of the writing
// replica (actor) is its row: the sums of its additions and subtractions. A full row clips the amount. With
// source.failOnOverflow that is an error instead.
func effectWithRow[L, O any](effect func(O, crdt.Actor, *crdt.CounterRow) L) func(O, crdt.Actor, []byte, origin) (L, []byte, error) {
	return func(op O, actor crdt.Actor, writerState []byte, source origin) (delta L, _ []byte, err error) {
		if source.dotMapping != nil {
			source.dotMapping.Found.Rows = true // tells the caller that this change of a device adds to a row
		}

		var row crdt.CounterRow
		if writerState != nil {
			row, err = crdt.DecodeCounterRow(writerState)
			if err != nil {
				return delta, nil, err
			}
		}

		before := row
		delta = effect(op, actor, &row)

		// The row is full, so the amount may have been clipped. Applying the operation to an empty row reveals the whole amount.
		if source.failOnOverflow && max(row.P, row.N) == math.MaxUint64 {
			var amount crdt.CounterRow
			effect(op, actor, &amount)
			if row.P-before.P != amount.P || row.N-before.N != amount.N {
				return delta, nil, errRowFull
			}
		}

		return delta, row.Append(nil), nil
	}
}

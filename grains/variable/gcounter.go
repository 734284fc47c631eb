package variable

import (
	"context"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// GCounterHandle is a handle on a counter that only goes up. So it has thresholds: see [Growing].
type GCounterHandle struct {
	//lint:ignore U1000 staticcheck does not see that a generic alias is used by being embedded
	of[uint64]
	base
}

// GCounter declares a grow-only counter.
func GCounter(name string, options ...Option) Var[*GCounterHandle] {
	return newVar(name, options, func(p Place, id wire.ID) *GCounterHandle { return &GCounterHandle{base: newBase(p, id)} })
}

// GCounterKind returns the kind of a grow-only counter, for generated code.
func GCounterKind(v Var[*GCounterHandle]) wire.Kind {
	return sourceKind(v, uint64Codec, newGCounter())
}

// GCounterKindBy returns the kind of a family of grow-only counters, for generated code.
func GCounterKindBy[K comparable](f Family[K, *GCounterHandle]) wire.Kind {
	return sourceKindBy(f, uint64Codec, newGCounter())
}

//go:noinline
func newGCounter() sourceLattice {
	value := func(c *crdt.GCounter) (uint64, bool) { return c.Value(), !c.IsEmpty() }
	return asSource(newGCounterLattice(), flow.ValueElements(crdt.CodecOf(crdt.DecodeGCounter), uint64Codec, value))
}

// Add adds n. After an error that wraps grains.ErrUnknown the amount may have been added, so a retry may count twice. AddOnce
// avoids that.
func (h *GCounterHandle) Add(ctx context.Context, n uint64) error {
	if _, err := latticeOf[*gcounterLattice](h.base); err != nil {
		return err
	}
	return h.engine.Mutate(ctx, h.id, crdt.GCounterOp{N: n}.Append(nil))
}

// AddOnce is like Add, but counts only once, however often it is called with the same [Once].
func (h *GCounterHandle) AddOnce(ctx context.Context, once *Once, n uint64) error {
	if _, err := latticeOf[*gcounterLattice](h.base); err != nil {
		return err
	}
	return h.mutateOnce(ctx, once, crdt.GCounterOp{N: n}.Append(nil))
}

// Value returns the sum of all additions that the nearest replica has seen.
func (h *GCounterHandle) Value(ctx context.Context) (uint64, error) {
	return askFor(ctx, h.base, askSum, uint64Codec, (*crdt.GCounter).Value)
}

type gcounterLattice = typedLattice[*crdt.GCounter, crdt.GCounterOp]

func newGCounterLattice() *gcounterLattice {
	states := crdt.CodecOf(crdt.DecodeGCounter)
	ops := wire.Codec[crdt.GCounterOp]{Append: func(b []byte, op crdt.GCounterOp) []byte { return op.Append(b) }, Decode: crdt.DecodeGCounterOp}
	return &gcounterLattice{
		states: states, ops: ops,
		hasContent: hasContent[*crdt.GCounter],
		answers:    singleAnswer(askSum, uint64Codec, (*crdt.GCounter).Value),
		operations: &typedOperations[*crdt.GCounter, *crdt.GCounter, crdt.GCounterOp]{
			ops: ops, deltas: states,
			prepare: prepareNothing[*crdt.GCounter, crdt.GCounterOp],
			admit:   crdt.GCounterOp.Admit,
			effect:  effectWithRow(crdt.GCounterOp.Effect),
		},
	}
}

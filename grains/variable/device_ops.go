package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device makes a change offline, with provisional ids for its dots. The change takes effect twice: on the device, so that it is
// visible immediately, and later in the ledger, with final ids. A crdt.Naming determines the ids of the dots each time. This file
// has the methods of lattices and objects that devices, gateways and the ledger need for that.

var (
	_ wire.NamingLattice = (*typedLattice[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.Copyable      = (*object[*crdt.Counter, crdt.CounterOp])(nil)
)

// EffectAs implements wire.NamingLattice. writerState and newWriterState are the actor's private data about the variable, before
// and after the operation.
func (t *typedLattice[L, O]) EffectAs(actor crdt.Actor, writerState, op []byte, n *crdt.Naming) (delta, newWriterState []byte, err error) {
	return t.effectAs(actor, writerState, op, origin{dotMapping: n})
}

// effectAs applies an operation of a device. It turns a panic into an error, because the ledger applies the operation on all
// silos. It also fails if the crdt.Naming has found an observed dot that it cannot translate.
func (t *typedLattice[L, O]) effectAs(actor crdt.Actor, writerState, op []byte, source origin) (delta, newWriterState []byte, err error) {
	defer func() {
		if recover() != nil {
			delta = nil
			newWriterState = nil
			err = errTypePanicked
		}
	}()

	delta, newWriterState, err = t.operations.applyEncoded(op, actor, writerState, source)
	if err != nil {
		return nil, nil, err
	}

	return delta, newWriterState, source.dotMapping.Found.Err
}

// Blind implements wire.NamingLattice. It reports whether an operation is independent of the state.
func (t *typedLattice[L, O]) Blind(op []byte) bool { return t.operations.isStateIndependent(op) }

// Renamed returns a prepared operation in which the observed dots are translated by renaming.
func (t *typedLattice[L, O]) Renamed(op []byte, renaming crdt.Renaming) ([]byte, error) {
	return t.operations.renameEncoded(op, renaming)
}

// Sum implements wire.NamingLattice. It returns the join of the deltas.
func (t *typedLattice[L, O]) Sum(deltas [][]byte) ([]byte, error) {
	all, err := t.joinDeltas(deltas)
	if err != nil {
		return nil, err
	}
	return t.encodeDelta(all), nil
}

// Clone implements wire.Copyable.
func (o *object[L, O]) Clone() wire.Copyable { return &object[L, O]{o.lattice, o.value.Clone()} }

// Covers implements wire.Copyable. It reports whether the state already contains the delta.
func (o *object[L, O]) Covers(delta []byte) bool {
	d, err := o.lattice.states.Decode(delta)
	return err == nil && d.LessOrEqual(o.value)
}

// FineDigest implements wire.Copyable.
func (o *object[L, O]) FineDigest() []byte { return crdt.FineDigest(o.value) }

package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A device makes a change offline, under provisional names for its dots. The change takes effect twice: on the device, to be
// shown at once, and later in the ledger, under final names. A crdt.Naming says how dots are named each time. This file has
// the methods of lattices and objects that devices, gateways and the ledger need for that.

var (
	_ wire.NamingLattice = (*typed[*crdt.Counter, crdt.CounterOp])(nil)
	_ wire.Copyable      = (*object[*crdt.Counter, crdt.CounterOp])(nil)
)

// EffectAs implements wire.NamingLattice.
func (t *typed[L, O]) EffectAs(actor crdt.Actor, own, op []byte, n *crdt.Naming) (delta, newOwn []byte, err error) {
	return t.effectAs(actor, own, op, origin{naming: n})
}

// effectAs applies an operation of a device. It turns a panic into an error, because the ledger applies the operation on all
// silos. It also fails if the naming has found an observed dot that it cannot translate.
func (t *typed[L, O]) effectAs(actor crdt.Actor, own, op []byte, from origin) (delta, newOwn []byte, err error) {
	defer func() {
		if recover() != nil {
			delta = nil
			newOwn = nil
			err = errPanics
		}
	}()

	delta, newOwn, err = t.operations.applied(op, actor, own, from)
	if err != nil {
		return nil, nil, err
	}

	return delta, newOwn, from.naming.Found.Err
}

// Blind implements wire.NamingLattice.
func (t *typed[L, O]) Blind(op []byte) bool { return t.operations.blind(op) }

// Renamed returns a prepared operation with other names for the dots that it has observed.
func (t *typed[L, O]) Renamed(op []byte, by crdt.Renaming) ([]byte, error) {
	return t.operations.renamed(op, by)
}

// Sum implements wire.NamingLattice.
func (t *typed[L, O]) Sum(deltas [][]byte) ([]byte, error) {
	all, err := t.joined(deltas)
	if err != nil {
		return nil, err
	}
	return t.encoded(all), nil
}

// Clone implements wire.Copyable.
func (o *object[L, O]) Clone() wire.Copyable { return &object[L, O]{o.of, o.value.Clone()} }

// Covers implements wire.Copyable.
func (o *object[L, O]) Covers(delta []byte) bool {
	d, err := o.of.states.Decode(delta)
	return err == nil && d.LessOrEqual(o.value)
}

// FineDigest implements wire.Copyable.
func (o *object[L, O]) FineDigest() []byte { return crdt.FineDigest(o.value) }

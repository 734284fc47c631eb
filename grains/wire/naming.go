package wire

import (
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/crdt"
)

// An offline device applies a change under an actor id of its own, and shows the effect. Later the ledger applies the same change
// under the ledger's actor id, so the change gets other dots. The ledger also translates the dots that the change has observed. A
// crdt.Naming specifies how the new dots are assigned and how the observed ones are translated. This file has the interfaces that
// devices and the ledger require of a variable's type for this.

// ErrStale means that a change cannot be made on the device and must be sent to the silos, but it has observed earlier changes of
// this device that the silos know under other dots.
var ErrStale = fmt.Errorf("the change was made from changes of this device that were still on their way. Make it again: %w", ErrNotExecuted)

// ErrGlobalOnDevice is the error of writing a global variable on a device. It is an ErrUnsupported.
var ErrGlobalOnDevice error = &markedError{errors.New("a device only reads global variables. Call a grain that writes it"), ErrUnsupported}

// NamingLattice is a Lattice whose operations can be made on a device, and take effect in the ledger later.
type NamingLattice interface {
	Lattice
	// EffectAs is like Effect, but assigns and translates dots as n specifies. It also records in n what the operation has done.
	// The delta is not valid if n then reports that the operation must be made at the silos. If an operation makes the type panic,
	// EffectAs returns an error.
	EffectAs(actor crdt.Actor, writerState, op []byte, n *crdt.Naming) (delta, newWriterState []byte, err error)
	// Blind reports whether an unprepared operation has the same meaning regardless of the variable's state.
	Blind(op []byte) bool
	// Sum returns the join of the deltas, or nil if it is empty.
	Sum(deltas [][]byte) ([]byte, error)
}

// Copyable is implemented by the objects of a NamingLattice.
type Copyable interface {
	Object
	// Clone returns a copy that shares nothing.
	Clone() Copyable
	// Covers reports whether joining a delta would change nothing.
	Covers(delta []byte) bool
	// FineDigest is like Digest, but more detailed, so that Since and Pieces return smaller deltas for it; see [crdt.FineDigest].
	// Only devices send it, because silos of earlier releases cannot read it.
	FineDigest() []byte
}

// ExactLattice is a lattice with counters that adds an amount either in full or not at all.
type ExactLattice interface {
	// EffectExactly is like EffectAs if n is not nil, and otherwise like EffectAfter, in which case past may be nil. Those two
	// methods reduce an amount if a counter's row (the total of one actor) would overflow. EffectExactly returns an ErrTooLarge
	// instead.
	EffectExactly(actor crdt.Actor, writerState, op []byte, past Past, n *crdt.Naming) (delta, newWriterState []byte, err error)
}

package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Hosts pass operations as bytes. typedOperations decodes one, calls the function that its CRDT has supplied for the step, and
// encodes the result. Each type's constructor, such as newSetLattice, fills one in, and lattice.go calls it through the interface
// operations. A write is first prepared or admitted (validated) against a state, and then applied on behalf of an actor (a
// replica, the ledger or a device), which yields its delta.

// operations prepares and applies encoded operations on states of type L.
type operations[L any] interface {
	prepareEncoded(state L, op []byte, now int64) ([]byte, error)
	// admitEncoded is prepareEncoded with an admission check. It does not prepare an operation that a device has already
	// prepared.
	admitEncoded(state L, op []byte, a *crdt.Admission) ([]byte, error)
	// applyEncoded returns the encoded delta of an operation, or nil if the delta is empty.
	applyEncoded(op []byte, actor crdt.Actor, writerState []byte, source origin) (delta, newWriterState []byte, err error)
	isStateIndependent(op []byte) bool // op has the same meaning when it is prepared without a state
	renameEncoded(op []byte, renaming crdt.Renaming) ([]byte, error)
}

// typedOperations implements operations for type O, whose deltas have type D. D is L, or the same CRDT over the raw bytes of
// the elements. With raw bytes, an operation has the same effect whichever build applies it.
type typedOperations[L any, D crdt.Lattice[D], O any] struct {
	ops    wire.Codec[O]
	deltas wire.Codec[D]
	// prepare adds to an operation what it observes; now is in nanoseconds since 1970.
	prepare func(state L, op O, now int64) O
	// admit compares an operation with the state; see admission.go.
	admit func(op O, state L, a *crdt.Admission)
	// effect returns the delta of an operation. writerState is the actor's private data, such as its dot counter. It is nil at first.
	effect func(op O, actor crdt.Actor, writerState []byte, source origin) (delta D, newWriterState []byte, err error)
	// observes reports whether an operation has a different meaning when it is prepared without the state. It is nil if no
	// operation does.
	observes func(O) bool
	// rebase updates the operation of a transaction with the changes that earlier transactions made after it was prepared.
	// It is nil for operations that observe nothing.
	rebase func(op O, past wire.Past) (O, error)
	// rename translates the dots that an operation has observed. It is nil for operations that observe no dots.
	rename func(op *O, renaming crdt.Renaming)
}

func (r *typedOperations[L, D, O]) prepareEncoded(state L, op []byte, now int64) ([]byte, error) {
	o, err := r.ops.Decode(op)
	if err != nil {
		return nil, err
	}

	scratch := wire.NewScratch()
	return scratch.Copy(r.ops.Append(scratch.Bytes(), r.prepare(state, o, now))), nil
}

func (r *typedOperations[L, D, O]) applyEncoded(op []byte, actor crdt.Actor, writerState []byte, source origin) (delta, newWriterState []byte, err error) {
	o, err := r.ops.Decode(op)
	if err == nil && source.past != nil && r.rebase != nil {
		o, err = r.rebase(o, source.past)
	}

	if err != nil {
		return nil, nil, err
	}

	d, newWriterState, err := r.effect(o, actor, writerState, source)
	if err != nil {
		return nil, nil, err
	}

	return encodeDelta(r.deltas, d), newWriterState, nil
}

func (r *typedOperations[L, D, O]) isStateIndependent(op []byte) bool {
	if r.observes == nil {
		return true
	}
	o, err := r.ops.Decode(op)
	return err != nil || !r.observes(o)
}

func (r *typedOperations[L, D, O]) renameEncoded(op []byte, renaming crdt.Renaming) ([]byte, error) {
	if r.rename == nil {
		return op, nil
	}

	o, err := r.ops.Decode(op)
	if err != nil {
		return nil, err
	}

	r.rename(&o, renaming)
	return r.ops.Append(nil, o), nil
}

// encodeDelta encodes a delta. It returns nil for an empty delta.
func encodeDelta[L crdt.Lattice[L]](codec wire.Codec[L], delta L) []byte {
	if delta.IsEmpty() {
		return nil
	}
	scratch := wire.NewScratch()
	return scratch.Copy(codec.Append(scratch.Bytes(), delta))
}

// verbatim is the codec of elements that are encoded already.
var verbatim = crdt.StringCodec[string]()

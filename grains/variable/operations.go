package variable

import (
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Hosts pass operations as bytes. typedOperations decodes one, calls the function that its CRDT has supplied for the step,
// and encodes the result. Each type's constructor, such as newSetLattice, fills one in, and lattice.go calls it through the
// interface operations. A write is first prepared or admitted against a state, and then applied in an actor's name, which
// yields its delta.

// operations is what encoded operations do to states of type L.
type operations[L any] interface {
	prepared(state L, op []byte, now int64) ([]byte, error)
	// admitted is prepared with an admission. It does not prepare what a device has prepared.
	admitted(state L, op []byte, a *crdt.Admission) ([]byte, error)
	// applied returns the encoded delta, nil for none.
	applied(op []byte, actor crdt.Actor, own []byte, from origin) (delta, newOwn []byte, err error)
	blind(op []byte) bool // op means the same without a state
	renamed(op []byte, by crdt.Renaming) ([]byte, error)
}

// typedOperations implements operations for type O, whose deltas have type D. D is L, or the same CRDT over the raw bytes of
// the elements. With raw bytes, an operation has the same effect whichever build applies it.
type typedOperations[L any, D crdt.Lattice[D], O any] struct {
	ops    wire.Codec[O]
	deltas wire.Codec[D]
	// prepare adds to an operation what it observes; now is in nanoseconds since 1970.
	prepare func(state L, op O, now int64) O
	// admit compares an operation with the state; see admit.go.
	admit func(op O, state L, a *crdt.Admission)
	// effect makes the delta of an operation. own is what the replica keeps for itself, nil at first.
	effect func(op O, actor crdt.Actor, own []byte, from origin) (delta D, newOwn []byte, err error)
	// observes says whether an operation means something else without the state; nil: none does.
	observes func(O) bool
	// late updates the operation of an atomic block with what earlier blocks did after it was prepared. It is nil for
	// operations that observe nothing.
	late func(op O, past wire.Past) (O, error)
	// rename changes the dots that an operation has observed; nil for those that observe none.
	rename func(op *O, by crdt.Renaming)
}

func (r *typedOperations[L, D, O]) prepared(state L, op []byte, now int64) ([]byte, error) {
	o, err := r.ops.Decode(op)
	if err != nil {
		return nil, err
	}

	scratch := wire.NewScratch()
	return scratch.Copy(r.ops.Append(scratch.Bytes(), r.prepare(state, o, now))), nil
}

func (r *typedOperations[L, D, O]) applied(op []byte, actor crdt.Actor, own []byte, from origin) (delta, newOwn []byte, err error) {
	o, err := r.ops.Decode(op)
	if err == nil && from.past != nil && r.late != nil {
		o, err = r.late(o, from.past)
	}

	if err != nil {
		return nil, nil, err
	}

	d, newOwn, err := r.effect(o, actor, own, from)
	if err != nil {
		return nil, nil, err
	}

	return encoded(r.deltas, d), newOwn, nil
}

func (r *typedOperations[L, D, O]) blind(op []byte) bool {
	if r.observes == nil {
		return true
	}
	o, err := r.ops.Decode(op)
	return err != nil || !r.observes(o)
}

func (r *typedOperations[L, D, O]) renamed(op []byte, by crdt.Renaming) ([]byte, error) {
	if r.rename == nil {
		return op, nil
	}

	o, err := r.ops.Decode(op)
	if err != nil {
		return nil, err
	}

	r.rename(&o, by)
	return r.ops.Append(nil, o), nil
}

// encoded is a delta's encoding, nil for one that says nothing.
func encoded[L crdt.Lattice[L]](codec wire.Codec[L], delta L) []byte {
	if delta.IsEmpty() {
		return nil
	}
	scratch := wire.NewScratch()
	return scratch.Copy(codec.Append(scratch.Bytes(), delta))
}

// verbatim is the codec of elements that are encoded already.
var verbatim = crdt.StringCodec[string]()

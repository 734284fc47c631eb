package crdt

import (
	"encoding/json"
	"fmt"

	"github.com/zeebo/xxh3"
)

// IVar is a single-assignment variable: it is written once, or several times with the same value. Two different values join to a
// conflict, which is permanent. See "Lasp: a language for distributed, coordination-free programming" (Meiklejohn, Van Roy, PPDP
// 2015), on single-assignment variables.
//
// Writing a value that differs from the present one is refused with *IVarConflict and changes nothing. Replicas that do not know
// of each other can still write two values. Then Get returns *IVarConflict at each replica that has received both. The state no
// longer contains the two values: to report them, keep what Get returned before a Join, and what was joined. A delta needs no
// replica id, so a transaction records the delta itself.
//
// Values are the same if their canonical bytes are. A variable that compares or hashes values needs the codec that NewIVar was
// given. A zero IVar takes the codec of the first state that is joined into it, and nil reads as empty. Values are not copied and
// must not be changed. An IVar is not safe for concurrent use while it is being changed.
type IVar[V any] struct {
	codec Codec[V]
	state ivarState
	value withRaw[V] // with its original bytes, if another build wrote it
}

type ivarState uint8

const (
	ivarEmpty ivarState = iota
	ivarAssigned
	ivarConflict
)

// IVarConflict means that a single-assignment variable was written with two different values.
type IVarConflict struct {
	// Held and Written are printed forms of the value that the variable holds and the one that was refused. Both are empty if the
	// values were written at different replicas, so that the state is the conflict.
	Held, Written string
}

// Error says what happened and what to do.
func (e *IVarConflict) Error() string {
	if e.Held == "" && e.Written == "" {
		return "crdt: single-assignment variable: different values were written at different replicas; " +
			"it stays in conflict: use a new variable, and one writer or a register"
	}
	return fmt.Sprintf("crdt: single-assignment variable holds %s: refused to write %s", e.Held, e.Written)
}

// NewIVar returns a variable without a value.
func NewIVar[V any](codec Codec[V]) *IVar[V] { return &IVar[V]{codec: codec} }

func (x *IVar[V]) is(s ivarState) bool { return x == nil && s == ivarEmpty || x != nil && x.state == s }

// Get returns the value, and whether one was written. If two different values were written, it returns *IVarConflict.
func (x *IVar[V]) Get() (v V, ok bool, err error) {
	switch {
	case x.is(ivarEmpty) || x.value.raw.isUndecodable():
		return v, false, nil
	case x.is(ivarConflict):
		return v, false, &IVarConflict{}
	default:
		return x.value.v, true, nil
	}
}

// InConflict reports whether two different values were written.
func (x *IVar[V]) InConflict() bool { return x.is(ivarConflict) }

// Set writes v and returns the delta, or nil if the variable already holds v. If it holds another value or is in
// conflict, Set changes nothing and returns *IVarConflict.
func (x *IVar[V]) Set(v V) (*IVar[V], error) {
	delta := &IVar[V]{codec: x.codec, state: ivarAssigned, value: canonical(v)}
	switch {
	case x.is(ivarConflict):
		return nil, &IVarConflict{}
	case x.is(ivarEmpty):
		return x.Join(delta), nil
	// Compare the values as this build reads them, without fields that only another build has.
	case x.value.raw.isUndecodable() || compareValues(x.codec, canonical(x.value.v), delta.value) != 0:
		return nil, &IVarConflict{Held: fmt.Sprint(x.value.v), Written: fmt.Sprint(v)}
	}

	return nil, nil
}

// Join implements Lattice. It encodes the values if there are two. To see whether the join made a conflict, compare
// InConflict before and after.
func (x *IVar[V]) Join(delta *IVar[V]) *IVar[V] {
	if delta.LessOrEqual(x) {
		return nil
	}

	x.codec = codecOr(x.codec, delta.codec)
	if x.state == ivarEmpty {
		x.state, x.value = delta.state, delta.value
	} else {
		x.state = ivarConflict
		x.value = withRaw[V]{}
	}

	novelty := delta.Clone()
	novelty.codec = x.codec
	return novelty
}

// LessOrEqual implements Lattice.
func (x *IVar[V]) LessOrEqual(o *IVar[V]) bool {
	return x.is(ivarEmpty) || o.is(ivarConflict) || x.Equal(o)
}

// Equal implements Lattice.
func (x *IVar[V]) Equal(o *IVar[V]) bool {
	switch {
	case x == o:
		return true
	case !x.is(ivarAssigned) || !o.is(ivarAssigned):
		return x.IsEmpty() == o.IsEmpty() && x.InConflict() == o.InConflict()
	}

	return compareValues(codecOr(x.codec, o.codec), x.value, o.value) == 0
}

// Clone implements Lattice; the value itself is shared.
func (x *IVar[V]) Clone() *IVar[V] {
	if x == nil {
		return &IVar[V]{}
	}
	c := *x
	return &c
}

// IsEmpty implements Lattice. It reports whether nothing was written.
func (x *IVar[V]) IsEmpty() bool { return x.is(ivarEmpty) }

// Size returns 1, or 0 when nothing was written.
func (x *IVar[V]) Size() int { return boolInt(!x.IsEmpty()) }

// Hash implements Lattice. It encodes the value.
func (x *IVar[V]) Hash() uint64 {
	if x.IsEmpty() {
		return 0
	}
	return xxh3.Hash(x.Append(nil, x.codec))
}

// Parts implements Lattice. It returns the variable itself, even if that is the conflict: any two values join to the
// conflict, so no value is a part of it.
func (x *IVar[V]) Parts() []*IVar[V] {
	if x.IsEmpty() {
		return nil
	}
	return []*IVar[V]{x.Clone()}
}

// String prints the value, or says that there is none or that there is a conflict.
func (x *IVar[V]) String() string {
	switch {
	case x.is(ivarEmpty):
		return "IVar()"
	case x.is(ivarConflict):
		return "IVar(conflict)"
	default:
		return fmt.Sprintf("IVar(%v)", x.value.v)
	}
}

// MarshalJSON writes the value, null if there is none, or {"conflict":true} for the conflict.
func (x *IVar[V]) MarshalJSON() ([]byte, error) {
	switch {
	case x.is(ivarEmpty):
		return []byte("null"), nil
	case x.is(ivarConflict):
		return []byte(`{"conflict":true}`), nil
	default:
		return json.Marshal(x.value.v)
	}
}

// Append appends the canonical encoding, message IVar of crdt.proto.
func (x *IVar[V]) Append(b []byte, codec Codec[V]) []byte {
	b = appendVersion(b)
	if x.is(ivarAssigned) {
		mustHaveCodec(codec)
		b = x.value.appendField(b, 2, codec)
	}

	return appendUint(b, 3, uint64(boolInt(x.InConflict())))
}

// EncodedSize returns how many bytes Append appends. It runs the encoder.
func (x *IVar[V]) EncodedSize(codec Codec[V]) int { return len(x.Append(nil, codec)) }

// DecodeIVar decodes a variable from all of b. Invalid input returns a *DecodeError.
func DecodeIVar[V any](b []byte, codec Codec[V]) (*IVar[V], error) {
	x := NewIVar(codec)
	r := reader{message: "IVar", b: b}
	r.version()

	for r.next() {
		switch r.num {
		case 2:
			x.state, x.value = ivarAssigned, readWithRaw(&r, codec)
		case 3:
			if x.state == ivarAssigned {
				r.fail("a conflict with a value")
			}
			if r.bool() {
				x.state = ivarConflict
			}
		}
	}

	return finished(&r, x)
}

// Digest implements Lattice: a hash of the value. It encodes the value.
func (x *IVar[V]) Digest() []byte {
	b := appendVersion(nil)
	if x.is(ivarAssigned) {
		b = appendFixed64(b, 2, x.Hash())
	}
	return appendUint(b, 3, uint64(boolInt(x.InConflict())))
}

// Since implements Lattice; the returned delta is minimal.
func (x *IVar[V]) Since(digest []byte) (*IVar[V], error) {
	var hash uint64
	assigned, conflict := false, false
	r := reader{message: "IVarDigest", b: digest}
	r.version()

	for r.next() {
		switch r.num {
		case 2:
			hash = r.fixed64()
			assigned = true
		case 3:
			conflict = r.bool()
		}
	}

	if r.err == nil && assigned && conflict {
		r.fail("a conflict with a value")
	}

	if err := r.finish(); err != nil {
		return nil, err
	}
	if x.IsEmpty() || conflict || assigned && x.is(ivarAssigned) && x.Hash() == hash {
		return nil, nil
	}

	return x.Clone(), nil
}

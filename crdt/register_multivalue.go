package crdt

import (
	"fmt"
	"iter"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// MVRegister is a multi-value register. A write replaces the values that it has seen. Values that were written
// concurrently all stay until a later write has seen them. So the reader decides between them, while a Register
// decides by time.
//
// Values are kept as their canonical bytes. Two values with equal bytes are one value. Values decodes them, and the caller owns
// the result. A register that is read or written needs the codec that NewMVRegister was given. A zero MVRegister takes the codec
// of the first state that is joined into it, and nil reads as empty. Memory is the runs of the context, and a dot and a value for
// each concurrent write. An MVRegister is not safe for concurrent use while it is being changed.
//
// See Shapiro et al., "A comprehensive study of Convergent and Commutative Replicated Data Types" (2011), section
// 3.2.2, and for dots in place of vectors "Delta State Replicated Data Types" (Almeida, Shoker, Baquero, 2018), on
// causal types.
type MVRegister[V any] struct {
	codec Codec[V]
	set   Set[string]
}

// NewMVRegister returns a register without a value.
func NewMVRegister[V any](codec Codec[V]) *MVRegister[V] { return &MVRegister[V]{codec: codec} }

func (r *MVRegister[V]) inner() *Set[string] {
	if r == nil {
		return nil
	}
	return &r.set
}

func (r *MVRegister[V]) wrap(s *Set[string]) *MVRegister[V] {
	if s == nil {
		return nil
	}

	out := &MVRegister[V]{set: *s}
	if r != nil {
		out.codec = r.codec
	}

	return out
}

// All yields the values, each once, in the order of the oldest live write by replica id, then counter. Do not change the register
// during the iteration.
func (r *MVRegister[V]) All() iter.Seq[V] {
	return func(yield func(V) bool) {
		var seen map[string]bool // values may differ only in fields that this build lacks
		if r.inner().Len() > 1 {
			seen = map[string]bool{}
		}

		for raw := range r.inner().All() {
			mustHaveCodec(r.codec)
			v, err := r.codec.Decode([]byte(raw))
			if err != nil && mayBeFromOtherBuild([]byte(raw), err) {
				continue
			}

			if err != nil { // the bytes came from Append, or have passed Decode
				panic(fmt.Sprintf("crdt: a Codec does not decode what it appended: %v", err))
			}

			if seen != nil {
				reencoded := string(r.codec.Append(nil, v))
				if seen[reencoded] {
					continue
				}
				seen[reencoded] = true
			}

			if !yield(v) {
				return
			}
		}
	}
}

// Values returns the values in the order of All. There is none before the first write and after Clear, and more than
// one after concurrent writes.
func (r *MVRegister[V]) Values() []V {
	var vs []V
	for v := range r.All() {
		vs = append(vs, v)
	}
	return vs
}

// Len returns the number of distinct values.
func (r *MVRegister[V]) Len() int {
	if r == nil || r.codec.Decode == nil {
		return r.inner().Len()
	}
	return len(r.Values())
}

// Context returns the dots that the state has seen, live and dead. It belongs to the register: do not change it, and
// do not use it after the register has changed.
func (r *MVRegister[V]) Context() *Context { return r.inner().Context() }

// Set writes v under a fresh dot of m, and returns the delta. v replaces all values that this replica holds. Set panics with
// *DotReused if m mints a dot that the register has seen.
func (r *MVRegister[V]) Set(m *Minter, v V) *MVRegister[V] {
	return r.wrap(r.set.joinMinted(&r.Prepare(MVRegisterOp[V]{Value: v}).Effect(m).set))
}

// Clear removes all values that this replica holds, and returns the delta, or nil if there were none. A value that another
// replica writes at the same time stays.
func (r *MVRegister[V]) Clear() *MVRegister[V] { return r.wrap(r.set.Clear()) }

// Join implements Lattice. O(k · log n) for a delta of k dots and runs.
func (r *MVRegister[V]) Join(delta *MVRegister[V]) *MVRegister[V] {
	if delta == nil {
		return nil
	}
	r.codec = codecOr(r.codec, delta.codec)
	return r.wrap(r.set.Join(&delta.set))
}

// LessOrEqual implements Lattice.
func (r *MVRegister[V]) LessOrEqual(o *MVRegister[V]) bool { return r.inner().LessOrEqual(o.inner()) }

// Equal implements Lattice. Equal registers have also seen the same dots.
func (r *MVRegister[V]) Equal(o *MVRegister[V]) bool { return r.inner().Equal(o.inner()) }

// Clone implements Lattice.
func (r *MVRegister[V]) Clone() *MVRegister[V] { return r.wrap(r.inner().Clone()) }

// IsEmpty implements Lattice. It reports whether the state has seen no dot at all.
func (r *MVRegister[V]) IsEmpty() bool { return r.inner().IsEmpty() }

// Size returns the number of live dots. It is at least Len, and larger if one value was written concurrently.
func (r *MVRegister[V]) Size() int { return r.inner().Size() }

// Hash implements Lattice. It covers dots, which identify their values.
func (r *MVRegister[V]) Hash() uint64 { return r.inner().Hash() }

// Parts implements Lattice: one register for each seen dot, live with its value, or dead; see Set.Parts on
// how many that may be.
func (r *MVRegister[V]) Parts() []*MVRegister[V] { return convert(r.inner().Parts(), r.wrap) }

// String prints the values and the context. Without a codec, it prints values as bytes in quotes.
func (r *MVRegister[V]) String() string {
	var shown []string
	if r != nil && r.codec.Decode == nil {
		for raw := range r.set.All() {
			shown = append(shown, fmt.Sprintf("%q", raw))
		}
	} else {
		for v := range r.All() {
			shown = append(shown, fmt.Sprint(v))
		}
	}

	return fmt.Sprintf("MVRegister[%s]%v", strings.Join(shown, " | "), r.Context())
}

// MarshalJSON writes the values as an array, in the order of All.
func (r *MVRegister[V]) MarshalJSON() ([]byte, error) { return marshalItems(r.All()) }

// Append appends the canonical encoding, message MVRegister of crdt.proto. It needs no codec, because the values are
// already encoded.
func (r *MVRegister[V]) Append(b []byte) []byte {
	return r.inner().Append(b, Codec[string]{Append: appendString})
}

// EncodedSize returns how many bytes Append appends. It runs the encoder.
func (r *MVRegister[V]) EncodedSize() int { return len(r.Append(nil)) }

// DecodeMVRegister decodes a register from all of b. Invalid input returns a *DecodeError.
func DecodeMVRegister[V any](b []byte, codec Codec[V]) (*MVRegister[V], error) {
	s, err := DecodeSet(b, EncodedCodec(codec))
	if err != nil {
		return nil, renameMessage(err, "Set", "MVRegister")
	}
	return NewMVRegister(codec).wrap(s), nil
}

// Digest implements Lattice: context and live dots.
func (r *MVRegister[V]) Digest() []byte { return r.inner().digestDots() }

// Since implements Lattice; the returned delta is minimal.
func (r *MVRegister[V]) Since(digest []byte) (*MVRegister[V], error) {
	delta, err := r.inner().sinceDots(digest)
	return r.wrap(delta), err
}

// MVRegisterOp is a write that has not been assigned a dot yet. A transaction records it.
type MVRegisterOp[V any] struct {
	Value V
	// Clear reports whether the operation only removes the values, and does not write Value.
	Clear bool
	// Observed are the live dots of the state at which the operation was prepared. The operation replaces them.
	// MVRegister.Prepare fills it.
	Observed []Dot

	codec Codec[V]
}

// Prepare returns op with a new Observed: the live dots of the register.
func (r *MVRegister[V]) Prepare(op MVRegisterOp[V]) MVRegisterOp[V] {
	op.Observed = r.inner().liveDots()
	if r != nil {
		op.codec = r.codec
	}
	return op
}

// Effect returns the delta, or nil if there is nothing to change. m may be nil if op only clears. Effect needs no
// state, only the codec that Prepare or DecodeMVRegisterOp gave to op. It does not check Observed; see SetOp.Effect.
func (op MVRegisterOp[V]) Effect(m *Minter) *MVRegister[V] {
	setOp := SetOp[string]{Observed: op.Observed}
	if !op.Clear {
		mustHaveCodec(op.codec)
		setOp.Add = []string{string(op.codec.Append(nil, op.Value))}
	}

	return NewMVRegister(op.codec).wrap(setOp.Effect(m))
}

// AppendMVRegisterOp appends the encoding of op, message MVRegisterOp of crdt.proto.
func AppendMVRegisterOp[V any](b []byte, op MVRegisterOp[V], codec Codec[V]) []byte {
	b = appendVersion(b)
	if !op.Clear {
		b = appendNested(b, 2, func(b []byte) []byte { return codec.Append(b, op.Value) })
	}
	if len(op.Observed) > 0 {
		b = appendDots(b, 3, op.Observed)
	}

	return b
}

// DecodeMVRegisterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeMVRegisterOp[V any](b []byte, codec Codec[V]) (MVRegisterOp[V], error) {
	op := MVRegisterOp[V]{codec: codec, Clear: true}
	r := reader{message: "MVRegisterOp", b: b}
	r.version()

	for r.next(3) {
		switch r.num {
		case 2:
			meter.Pointers[V](b) // counts the value's allocations against the memory limit for untrusted input
			op.Clear = false
			op.Value = decodeValue(&r, codec)
		case 3:
			op.Observed = r.dots(op.Observed)
		}
	}

	return finished(&r, op)
}

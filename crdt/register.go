package crdt

import (
	"cmp"
	"fmt"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// stamp orders writes of last-writer-wins registers; equal stamps are ordered by the values' bytes.
type stamp struct {
	timestamp int64
	actor     Actor
}

func (s stamp) compare(o stamp) int {
	if c := cmp.Compare(s.timestamp, o.timestamp); c != 0 {
		return c
	}
	return cmp.Compare(s.actor, o.actor)
}

// nextStamp returns the timestamp for a write that must win over a write with the timestamp current.
func nextStamp(now, current int64) int64 {
	if current == math.MaxInt64 {
		return current
	}
	return max(now, current+1)
}

// Register holds the value that was written last. Writes are ordered by timestamp, then replica id, then the value's encoding, so
// replicas agree regardless of what they receive. It is the LWW-register of "A comprehensive study of Convergent and Commutative
// Replicated Data Types" (Shapiro, Preguiça, Baquero, Zawirski, 2011), section 3.2.1, after "The Maintenance of Duplicate
// Databases" (Johnson, Thomas, RFC 677, 1975). Timestamps are hybrid-logical nanoseconds since 1970: Prepare chooses one that is
// not before the clock, and after the one that it replaces. A register trusts timestamps. Before you join states of others, check
// how far their Timestamp is ahead of your clock.
//
// A register that compares or hashes values needs the codec that NewRegister was given. A zero Register takes the codec of the
// first state that is joined into it, and nil reads as empty. Values are not copied: do not change them after Set, nor after Get.
// A Register is not safe for concurrent use while it is being changed. To see what a Join has changed, compare Get before and
// after.
type Register[V any] struct {
	codec Codec[V]
	set   bool
	stamp stamp
	value withRaw[V] // with its original bytes, if another build wrote it
}

// NewRegister returns a register without a value.
func NewRegister[V any](codec Codec[V]) *Register[V] { return &Register[V]{codec: codec} }

// Get returns the value and whether one was ever written.
func (r *Register[V]) Get() (v V, ok bool) {
	if r == nil {
		return v, false
	}
	return r.value.v, r.set && !r.value.raw.isUndecodable()
}

// Timestamp returns the timestamp of the value, or 0 if there is none.
func (r *Register[V]) Timestamp() int64 {
	if r == nil {
		return 0
	}
	return r.stamp.timestamp
}

// Actor returns the id of the replica that wrote the value, or 0 if there is none.
func (r *Register[V]) Actor() Actor {
	if r == nil {
		return 0
	}
	return r.stamp.actor
}

// Set writes v and returns the delta. If the register holds a later write, that write stays, and the delta is nil.
func (r *Register[V]) Set(ts int64, actor Actor, v V) *Register[V] {
	return r.Join(&Register[V]{codec: r.codec, set: true, stamp: stamp{ts, actor}, value: canonical(v)})
}

// compare orders states. It encodes values only when the stamps are equal.
func (r *Register[V]) compare(o *Register[V]) int {
	switch {
	case r.IsEmpty() || o.IsEmpty():
		return cmp.Compare(boolInt(!r.IsEmpty()), boolInt(!o.IsEmpty()))
	case r.stamp != o.stamp:
		return r.stamp.compare(o.stamp)
	case r == o:
		return 0
	}

	return compareValues(codecOr(r.codec, o.codec), r.value, o.value)
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// codecOr returns c, or o if c is the zero Codec.
func codecOr[T any](c, o Codec[T]) Codec[T] {
	if c.Append == nil {
		return o
	}
	return c
}

func mustHaveCodec[V any](codec Codec[V]) {
	if codec.Append == nil {
		panic("crdt: values and elements are compared and hashed by their bytes, and this state has no Codec: make it by its New function")
	}
}

// Join implements Lattice. It costs O(1). If one replica wrote two values with the same timestamp, it also encodes
// them.
func (r *Register[V]) Join(delta *Register[V]) *Register[V] {
	if delta == nil {
		return nil
	}

	r.codec = codecOr(r.codec, delta.codec)
	if delta.compare(r) <= 0 {
		return nil
	}

	r.set, r.stamp, r.value = true, delta.stamp, delta.value
	return r.Clone()
}

// LessOrEqual implements Lattice.
func (r *Register[V]) LessOrEqual(o *Register[V]) bool { return r.compare(o) <= 0 }

// Equal implements Lattice.
func (r *Register[V]) Equal(o *Register[V]) bool { return r.compare(o) == 0 }

// Clone implements Lattice; the value itself is shared.
func (r *Register[V]) Clone() *Register[V] {
	if r == nil {
		return &Register[V]{}
	}
	c := *r
	return &c
}

// IsEmpty implements Lattice. It reports whether nothing was ever written.
func (r *Register[V]) IsEmpty() bool { return r == nil || !r.set }

// Size returns 1, or 0 when nothing was written.
func (r *Register[V]) Size() int { return boolInt(!r.IsEmpty()) }

// Hash implements Lattice. It encodes the value.
func (r *Register[V]) Hash() uint64 {
	if r.IsEmpty() {
		return 0
	}
	mustHaveCodec(r.codec)
	return xxh3.Hash(r.Append(nil, r.codec))
}

// Parts implements Lattice: the register itself.
func (r *Register[V]) Parts() []*Register[V] {
	if r.IsEmpty() {
		return nil
	}
	return []*Register[V]{r.Clone()}
}

// String prints value, timestamp and replica id.
func (r *Register[V]) String() string {
	if r.IsEmpty() {
		return "Register()"
	}
	return fmt.Sprintf("Register(%v at %d by %d)", r.value.v, r.stamp.timestamp, r.stamp.actor)
}

// Append appends the canonical encoding, message Register of crdt.proto.
func (r *Register[V]) Append(b []byte, codec Codec[V]) []byte {
	b = appendVersion(b)
	if r.IsEmpty() {
		return b
	}

	b = r.stamp.append(b)
	return r.value.appendField(b, 4, codec)
}

// EncodedSize returns how many bytes Append appends. It runs the encoder.
func (r *Register[V]) EncodedSize(codec Codec[V]) int { return len(r.Append(nil, codec)) }

func (s stamp) append(b []byte) []byte {
	b = appendUint(b, 2, zigzag(s.timestamp))
	return appendUint(b, 3, uint64(s.actor))
}

// DecodeRegister decodes a register from all of b. Invalid input returns a *DecodeError.
func DecodeRegister[V any](b []byte, codec Codec[V]) (*Register[V], error) {
	out := NewRegister(codec)
	r := reader{message: "Register", b: b}
	r.version()

	for r.next() {
		switch r.num {
		case 2:
			out.stamp.timestamp = unzigzag(r.uint())
		case 3:
			out.stamp.actor = Actor(r.uint())
		case 4:
			out.set, out.value = true, readWithRaw(&r, codec)
		}
	}

	if r.err == nil && !out.set && out.stamp != (stamp{}) {
		r.fail("a stamp without a value")
	}

	return finished(&r, out)
}

// decodeValue reads a length-delimited field, and decodes it with codec.
func decodeValue[V any](r *reader, codec Codec[V]) (v V) {
	raw := r.bytes()
	if r.err != nil {
		return v
	}

	v, err := codec.Decode(raw)
	if err != nil {
		r.failWith(err, fmt.Sprintf("field %d", r.num))
	}

	return v
}

// Digest implements Lattice. It contains the stamp and a hash of the value. It encodes the value.
func (r *Register[V]) Digest() []byte {
	b := appendVersion(nil)
	if r.IsEmpty() {
		return b
	}

	b = r.stamp.append(b)
	return appendFixed64(b, 4, r.Hash())
}

// Since implements Lattice. If the stamps are equal and the values differ, the answer is this register, even if the value of the
// digest's sender would win by its bytes.
func (r *Register[V]) Since(digest []byte) (*Register[V], error) {
	var remoteStamp stamp
	var hash uint64
	hasValue := false
	in := reader{message: "RegisterDigest", b: digest}
	in.version()

	for in.next() {
		switch in.num {
		case 2:
			remoteStamp.timestamp = unzigzag(in.uint())
		case 3:
			remoteStamp.actor = Actor(in.uint())
		case 4:
			hash = in.fixed64()
			hasValue = true
		}
	}

	if err := in.finish(); err != nil {
		return nil, err
	}

	// The other replica lacks nothing if it has a later write, or exactly this write.
	if r.IsEmpty() || hasValue && (r.stamp.compare(remoteStamp) < 0 || r.stamp == remoteStamp && r.Hash() == hash) {
		return nil, nil
	}

	return r.Clone(), nil
}

// RegisterOp is a write that has not been assigned a replica id yet. A transaction records it.
type RegisterOp[V any] struct {
	Value V
	// Timestamp is in nanoseconds since 1970. Register.Prepare fills it.
	Timestamp int64

	codec Codec[V]
}

// Prepare stamps op with now. If the write that it replaces is not older than now, the stamp is one above that
// write's.
func (r *Register[V]) Prepare(op RegisterOp[V], now int64) RegisterOp[V] {
	op.Timestamp = now
	if !r.IsEmpty() {
		op.Timestamp = nextStamp(now, r.stamp.timestamp)
	}
	if r != nil {
		op.codec = r.codec
	}

	return op
}

// Effect returns the delta. It needs no state.
func (op RegisterOp[V]) Effect(actor Actor) *Register[V] {
	return &Register[V]{codec: op.codec, set: true, stamp: stamp{op.Timestamp, actor}, value: canonical(op.Value)}
}

// AppendRegisterOp appends the encoding of op, message RegisterOp of crdt.proto.
func AppendRegisterOp[V any](b []byte, op RegisterOp[V], codec Codec[V]) []byte {
	b = appendVersion(b)
	b = appendUint(b, 2, zigzag(op.Timestamp))
	return appendNested(b, 3, func(b []byte) []byte { return codec.Append(b, op.Value) })
}

// DecodeRegisterOp decodes an operation from all of b. Invalid input returns a *DecodeError.
func DecodeRegisterOp[V any](b []byte, codec Codec[V]) (RegisterOp[V], error) {
	op := RegisterOp[V]{codec: codec}
	r := reader{message: "RegisterOp", b: b}
	r.version()

	found := false
	for r.next() {
		switch r.num {
		case 2:
			op.Timestamp = unzigzag(r.uint())
		case 3:
			meter.Pointers[V](b) // counts the value's allocations against the memory limit for untrusted input
			op.Value = decodeValue(&r, codec)
			found = true
		}
	}

	if r.err == nil && !found {
		r.fail("the value is missing")
	}

	return finished(&r, op)
}

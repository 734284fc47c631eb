package crdt

import (
	"google.golang.org/protobuf/encoding/protowire"
)

// Codec encodes values of type T in protobuf wire format, and copies them. Generated code holds one for each type that is sent or
// stored. The zero Codec is not usable.
//
// Decode reverses Append, and Append is canonical: equal values give equal bytes. Both may be called from several
// goroutines at once. Use [StringCodec], [IntCodec] and [UintCodec] for strings and integers. The Codec of a lattice
// is declared beside its type, such as [SetCodec].
//
// Another build of a program may give T different fields. So a state preserves the raw bytes of an element, key or value if
// Append would not reproduce them, and readers see the value that Decode returns for them. A state also preserves a well-formed
// message that Decode rejects with an error that has a method DependsOnBuild(), as the errors of generated code do. Readers do
// not see such a value.
type Codec[T any] struct {
	// Append appends the encoding of v to b.
	Append func(b []byte, v T) []byte
	// Decode decodes a value from all of b. It does not change b, and the result does not alias b. Invalid input returns an error
	// that gives the location of the problem, and never causes a panic. Decode allocates at most a small multiple of len(b).
	Decode func(b []byte) (T, error)
	// Clone returns a copy that shares nothing mutable with v. If Clone is nil, T is an immutable type.
	Clone func(v T) T
}

// Copy returns a copy of v that shares nothing mutable with it. If T is an immutable type, it returns v itself.
//
//go:noinline
func (c Codec[T]) Copy(v T) T {
	if c.Clone == nil {
		return v
	}
	return c.Clone(v)
}

// StringCodec is the Codec of a string type. It encodes the bytes of the string, which can be any bytes.
func StringCodec[T ~string]() Codec[T] {
	return Codec[T]{
		Append: func(b []byte, v T) []byte { return append(b, v...) },
		Decode: func(b []byte) (T, error) { return T(b), nil },
	}
}

// IntCodec is the Codec of a signed integer type. It encodes a number as one varint in zigzag encoding, and refuses
// to decode a number that the type cannot hold.
func IntCodec[T ~int | ~int8 | ~int16 | ~int32 | ~int64]() Codec[T] {
	return Codec[T]{
		Append: func(b []byte, v T) []byte { return protowire.AppendVarint(b, zigzag(int64(v))) },
		Decode: func(b []byte) (T, error) {
			r := reader{message: "int", b: b}
			n := unzigzag(r.varint())
			if v := T(n); r.err == nil && int64(v) == n {
				return finished(&r, v)
			}

			r.fail("%d is out of range", n)
			return 0, r.err
		},
	}
}

// UintCodec is the Codec of an unsigned integer type. It encodes a number as one varint, and refuses to decode a
// number that the type cannot hold.
func UintCodec[T ~uint | ~uint8 | ~uint16 | ~uint32 | ~uint64]() Codec[T] {
	return Codec[T]{
		Append: func(b []byte, v T) []byte { return protowire.AppendVarint(b, uint64(v)) },
		Decode: func(b []byte) (T, error) {
			r := reader{message: "uint", b: b}
			n := r.varint()
			if v := T(n); r.err == nil && uint64(v) == n {
				return finished(&r, v)
			}

			r.fail("%d is out of range", n)
			return 0, r.err
		},
	}
}

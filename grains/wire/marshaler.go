package wire

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// Marshaler encodes a type by its own methods, such as MarshalText and UnmarshalText. Generated code holds one for each type
// whose fields it cannot encode. On the wire, such a value is a string or a byte slice, and an empty one is the zero T.
type Marshaler[T any] struct {
	Marshal   func(*T) ([]byte, error)
	Unmarshal func(*T, []byte) error
}

// MarshalFailure means that a value cannot be encoded or copied, because a method of its type has failed. Generated encoders
// return no errors, so they panic with it, and calls return it as an error.
type MarshalFailure struct {
	Type string
	Err  error
}

func (e *MarshalFailure) Error() string {
	return fmt.Sprintf("a value of type %s cannot be encoded: %v", e.Type, e.Err)
}

func (e *MarshalFailure) Unwrap() error { return e.Err }

// Bytes returns the encoding of v. It panics with a *MarshalFailure.
func (m Marshaler[T]) Bytes(v T) []byte {
	b, _ := m.roundTrip(v)
	return b
}

// Size returns an upper bound of the length of the encoding of v. It leaves errors to Bytes.
func (m Marshaler[T]) Size(v T) int {
	b, _ := m.marshal(v)
	return len(b)
}

// Read decodes the current field.
func (m Marshaler[T]) Read(r *Reader) T {
	v, err := m.decode(r.Message())
	r.Fail(err)

	return v
}

// Clone returns v as it arrives at another silo. It panics with a *MarshalFailure.
func (m Marshaler[T]) Clone(v T) T {
	_, clone := m.roundTrip(v)
	return clone
}

// roundTrip returns the encoding of v, and what that decodes to. It panics with a *MarshalFailure.
//
// Some types marshal values that they cannot unmarshal, as netip.Prefix does with the text "invalid Prefix". If such a value were
// stored, its grain could never be activated again. Many types cannot marshal or unmarshal their zero value, whose encoding is
// then empty.
func (m Marshaler[T]) roundTrip(v T) (encoded []byte, decoded T) {
	encoded, err := m.marshal(v)
	if err == nil {
		decoded, err = m.decode(encoded)
	}
	if err == nil {
		return encoded, decoded
	}

	if reflect.ValueOf(&v).Elem().IsZero() {
		return nil, v
	}
	panic(&MarshalFailure{fmt.Sprintf("%T", v), err})
}

func (m Marshaler[T]) marshal(v T) (_ []byte, err error) {
	defer recoverMarshaler(&err)
	return m.Marshal(&v)
}

func (m Marshaler[T]) decode(b []byte) (v T, err error) {
	if len(b) == 0 {
		return v, nil
	}

	if hasLongExponent(b) && m.expandsExponents() {
		return v, errLongExponent
	}

	defer recoverMarshaler(&err)
	err = m.Unmarshal(&v, bytes.Clone(b)) // The method may keep its argument, which the caller reuses.

	return v, err
}

// expandsExponents reports whether T is a number type that parses exponents, but writes out all digits. The eleven bytes of
// 1e999999999 would then take a gigabyte when the value is copied. Such a type writes no exponents, so a limit affects nothing
// that is stored.
func (m Marshaler[T]) expandsExponents() bool {
	thousand, err := m.decode([]byte("1e3"))
	if err != nil {
		return false
	}

	text, _ := m.marshal(thousand)
	return bytes.HasPrefix(text, []byte("1000"))
}

// maxExponentDigits allows for the range of a float64.
const maxExponentDigits = 3

var errLongExponent = fmt.Errorf("the exponent of the number has more than %d digits", maxExponentDigits)

// hasLongExponent reports whether a text ends in an exponent with too many digits, in the syntax of package big.
func hasLongExponent(text []byte) bool {
	marker := bytes.LastIndexAny(text, "eEpP")
	if marker < 0 {
		return false
	}

	exponent := bytes.TrimLeft(text[marker+1:], "+-0_")
	isNumber := len(bytes.TrimLeft(exponent, "0123456789_")) == 0

	return isNumber && len(exponent) > maxExponentDigits
}

// recoverMarshaler must be deferred. It turns a panic of the type's method into an error, because decoders get untrusted bytes.
func recoverMarshaler(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the type's method panicked: %v", p)
	}
}

// RefusedArguments returns why this build cannot decode the arguments of a grain's method, or nil. Code that has encoded them
// from the schema needs it, because the schema does not specify which texts a Marshaler accepts. It also returns nil if the
// arguments would take too much memory to decode.
func RefusedArguments(k Kind, number uint32, args []byte, s meter.Scale) *BadArguments {
	method := k.grain.Method(number)
	if method == nil {
		return nil
	}

	if method.Info().Stream {
		args = AppendBytes(nil, pullArgs, args)
	}
	// WeighCall checks how much memory the decoding would take.
	if WeighCall(k, number, args, s) != nil {
		return nil
	}

	_, err := argumentsOf(method, args)
	bad, _ := errors.AsType[*BadArguments](err)

	return bad
}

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

// MarshalFailure says that a value cannot be encoded or copied, because a method of its type has failed. Generated encoders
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
	b, err := m.encode(v)
	if err != nil {
		panic(&MarshalFailure{fmt.Sprintf("%T", v), err})
	}

	return b
}

// Size returns the length of the encoding of v, or 0 if there is none. Bytes reports that.
func (m Marshaler[T]) Size(v T) int {
	b, _ := m.encode(v)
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
	clone, err := m.decode(m.Bytes(v))
	if err != nil {
		panic(&MarshalFailure{fmt.Sprintf("%T", v), err})
	}

	return clone
}

// encode returns the encoding of v. Many types cannot write their zero value, or cannot read it again. It is then empty.
func (m Marshaler[T]) encode(v T) ([]byte, error) {
	isZero := reflect.ValueOf(&v).Elem().IsZero()

	b, err := m.marshal(v)
	if !isZero {
		return b, err
	}

	if err == nil {
		_, err = m.decode(b)
	}
	if err != nil {
		return nil, nil
	}

	return b, nil
}

func (m Marshaler[T]) marshal(v T) (_ []byte, err error) {
	defer recoverMarshaler(&err)
	return m.Marshal(&v)
}

func (m Marshaler[T]) decode(b []byte) (v T, err error) {
	if len(b) == 0 {
		return v, nil
	}

	defer recoverMarshaler(&err)
	err = m.Unmarshal(&v, bytes.Clone(b)) // The method may keep its argument, which the caller reuses.

	return v, err
}

// recoverMarshaler must be deferred. It turns a panic of the type's method into an error, because decoders get untrusted bytes.
func recoverMarshaler(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the type's method panicked: %v", p)
	}
}

// RefusedArguments returns why this build cannot decode the arguments of a grain's method, or nil. Code that has encoded them by
// the schema needs it, because the schema does not say which texts a Marshaler accepts. It also returns nil if the arguments are
// too heavy to be decoded.
func RefusedArguments(k Kind, number uint32, args []byte, s meter.Scale) *BadArguments {
	method := k.grain.Method(number)
	if method.Info().Stream {
		args = AppendBytes(nil, pullArgs, args)
	}
	if WeighCall(k, number, args, s) != nil {
		return nil
	}

	_, err := argumentsOf(method, args)
	bad, _ := errors.AsType[*BadArguments](err)

	return bad
}

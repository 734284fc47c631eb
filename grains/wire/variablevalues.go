package wire

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"reflect"
)

// The values of maps, registers and lists may have floats and migrations. Generated code wraps their codec with Converted if
// it has migrations, and then with WithoutNaN if it has floats. Those codecs refuse a value with a *PathError, which tells
// package crdt that another build may be able to read it. A replica then keeps and passes on the value without showing it.
// So all builds accept the same operations, even if a migration fails in one of them.

// VariableValues gives hosts the values of a map, a register or a list, without their type.
type VariableValues struct {
	// Recode returns a stored value as this build would write it: migrated, and with its downgraded versions.
	Recode func(stored []byte) ([]byte, error)
	// Of returns the values that an operation writes, as far as it can be decoded.
	Of func(op []byte) []string
	// Floats reports whether a value could contain a NaN.
	Floats bool
}

// Converted returns the codec of a variable's values. migrated is the codec with all migrations and their downgrade functions
// (migrate.go). Decoding also tries to encode the value, and turns a panic into an error. So encoding a decoded value does not
// panic.
//
// Both directions first round-trip the value through its encoding, which converts its times to UTC, for example. So readers and
// the downgrade function get the value as it is stored, and all nodes produce the same bytes from it.
func Converted[T any](migrated Codec[T]) Codec[T] {
	c := migrated
	c.Append = func(b []byte, v T) []byte {
		if stored, err := migrated.Decode(migrated.Append(nil, v)); err == nil {
			v = stored
		}
		return migrated.Append(b, v)
	}

	c.Decode = func(b []byte) (v T, err error) {
		err = guardConversion(b, func() error {
			decoded, err := migrated.Decode(b)
			if err != nil {
				return err
			}

			// A migration may have produced the value, which is then round-tripped through its encoding too. The last Append only
			// checks whether the downgrade function panics for the result.
			if reencoded := migrated.Append(nil, decoded); !bytes.Equal(reencoded, b) {
				decoded, err = migrated.Decode(reencoded)
				if err != nil {
					return err
				}
				migrated.Append(nil, decoded)
			}

			v = decoded
			return nil
		})

		return v, err
	}

	return c
}

// guardConversion calls convert, and returns its error or panic as a *PathError. It refuses a stored value that cannot be
// downgraded to version 1. Such a value begins with the byte noDowngrade.
func guardConversion(stored []byte, convert func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the way back of a migration panicked: %v", p)
		}
		err = At("value", err)
	}()

	if len(stored) > 0 && stored[0] == noDowngrade { // earlier builds would refuse the whole state
		return errors.New("it has no way back")
	}

	return convert()
}

// ErrNaN is the error of a value or an element of a view that has a NaN.
var ErrNaN = errors.New("a variable or a view cannot hold a NaN: use a number, or a pointer that may be nil")

var errMigratedNaN = errors.New("a migration has made a NaN, which a variable cannot hold: fix that function")

// WithoutNaN returns a codec that does not decode a value with a NaN. The error is an [ErrNaN], unless the value's writer had
// another version, and so is not at fault.
func WithoutNaN[T any](codec Codec[T]) Codec[T] {
	c := codec
	c.Decode = func(b []byte) (none T, err error) {
		v, err := codec.Decode(b)
		if err != nil {
			return none, err
		}

		err = findNaN(reflect.ValueOf(&v).Elem())
		if err == nil {
			return v, nil
		}

		if VersionOf(b) != VersionOf(codec.Append(nil, v)) {
			err = errMigratedNaN
		}

		return none, At("value", err)
	}

	return c
}

func findNaN(v reflect.Value) (err error) {
	if !v.IsValid() || !v.CanInterface() { // nil, or an unexported field of a time.Time
		return nil
	}

	switch v.Kind() {
	case reflect.Float32, reflect.Float64:
		if math.IsNaN(v.Float()) {
			return ErrNaN
		}
	case reflect.Pointer:
		return findNaN(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && err == nil && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			err = findNaN(v.Index(i))
		}
	case reflect.Map:
		for entries := v.MapRange(); err == nil && entries.Next(); {
			err = findNaN(entries.Value())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if err := findNaN(v.Field(i)); err != nil {
				return At(v.Type().Field(i).Name, err)
			}
		}
	}

	return err
}

package variable

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The values of maps, registers and lists may have floats and migrations. This file checks the values of a write for both.

// values returns the type as that of a variable's values. decode reads an operation, and its values by the given codec.
func (t *elementType) values(decode func(op []byte, values wire.Codec[string])) *wire.VariableValues {
	return &wire.VariableValues{
		Floats: hasFloats(t.of, map[reflect.Type]bool{}),
		Recode: func(stored []byte) ([]byte, error) { return t.recode(nil, stored) },
		Of: func(op []byte) (all []string) {
			decode(op, wire.Codec[string]{Append: verbatim.Append, Decode: func(b []byte) (string, error) {
				all = append(all, string(b))
				return all[len(all)-1], nil
			}})
			return all
		},
	}
}

func hasFloats(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	switch seen[t] = true; t.Kind() {
	case reflect.Float32, reflect.Float64:
		return true
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return hasFloats(t.Elem(), seen)
	case reflect.Struct:
		for i := range t.NumField() {
			if hasFloats(t.Field(i).Type, seen) {
				return true
			}
		}
	}
	return false
}

// mvRegisterValues returns the values of a multi-value register.
//
//go:noinline
func mvRegisterValues(t *elementType) *wire.VariableValues {
	return t.values(func(op []byte, values wire.Codec[string]) { _, _ = crdt.DecodeMVRegister(op, values) })
}

// refuseNaN returns the error of an operation that writes a NaN. Values may be nil.
func refuseNaN(values *wire.VariableValues, op []byte) error {
	if values == nil || !values.Floats {
		return nil
	}
	for _, v := range values.Of(op) {
		if _, err := values.Recode([]byte(v)); errors.Is(err, wire.ErrNaN) {
			return err
		}
	}
	return nil
}

// mutate sends an operation, unless it writes a NaN.
func (h base) mutate(ctx context.Context, values *wire.VariableValues, op []byte) error {
	if err := refuseNaN(values, op); err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}
	return h.engine.Mutate(ctx, h.id, op)
}

var errLaterVersion = fmt.Errorf("the change has a value of a later version than this build can judge. Upgrade the silos: %w", wire.ErrNotExecuted)

// judgeable puts off a write with a value of a later version. A rule would see only its way back, so the writer could put
// anything into the version that later builds show. a may be nil.
func judgeable(a *wire.Asked) error {
	if a == nil {
		return nil
	}
	k, _ := a.Place.Hosted(a.Variable.Kind())
	schema, _ := k.Schema()
	if schema == nil || len(schema.Parts) == 0 || k.Variable() == nil || k.Variable().Values == nil {
		return nil
	}
	for _, v := range k.Variable().Values.Of(a.Op) {
		if wire.VersionOf([]byte(v)) > schema.Parts[0].Version() {
			return errLaterVersion
		}
	}
	return nil
}

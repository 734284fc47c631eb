package variable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The values of maps, registers and lists may have floats and migrations (conversions between versions of their type), and this
// file checks a write for both. A write with a NaN is refused, at the caller and again at the replica if the writer is not
// trusted. A migrated value is stored in its writer's version and all earlier ones, but a rule sees only one of them. So
// checkValueVersions makes sure that a writer cannot hide something else in the other versions.
//
// The versions follow each other in the stored bytes, the oldest first. wire.VersionOf returns the newest version, and wire.UpTo
// cuts off the versions after a given one. A wire.VariableValues works without the Go type: Of lists the values that an operation
// writes, and Recode decodes a value and encodes it as this build would. An error that wraps wire.ErrNotExecuted defers a write,
// so that a device keeps its change. Any other error refuses the write.
//
// A migration that ranges over a Go map returns a different order at each call. So only the newest version identifies a value
// (wire.Newest), and code that counts values converts each of them only once.

// valueCodec returns the codec with which a variable reads and writes its values. In a type without migrations, a grains.Unknown
// would keep the versions of a value after the first, and write them again, although no rule of this build can check them. So the
// codec cuts them off.
//
//go:noinline
func valueCodec[V any](codec wire.Codec[V]) (c wire.Codec[V]) {
	c = codec
	defer ignorePanic() // a reverse migration may panic

	if !hasUnknown(reflect.TypeOf((*V)(nil)).Elem()) || wire.VersionOf(codec.Append(nil, *new(V))) != 1 {
		return c
	}

	c.Decode = func(b []byte) (V, error) { return codec.Decode(wire.UpTo(b, 1)) }
	c.Append = func(b []byte, v V) []byte {
		longer := codec.Append(b, v)
		return longer[:len(b)+len(wire.UpTo(longer[len(b):], 1))]
	}

	return c
}

// isMigrated reports whether a type may have a version after the first. It recodes the zero value of the first version, and
// assumes that any failure comes from a migration.
func isMigrated(recode func(dst, b []byte) ([]byte, error)) (migrated bool) {
	migrated = true
	defer ignorePanic()
	zero, err := recode(nil, nil)
	return err != nil || wire.VersionOf(zero) != 1
}

// rowCodec returns the codec of a variable's values for graphs and queries, which distinguish rows by their encodings. It reads a
// value in any form, and writes only the newest version.
//
//go:noinline
func rowCodec[V any](codec wire.Codec[V]) wire.Codec[V] {
	c := codec
	if elementTypeOf(codec).migrated {
		c.Append = func(b []byte, v V) []byte { return append(b, wire.Newest(codec.Append(nil, v))...) }
	}
	return c
}

// identity returns the part of the encoding that is the same for equal values.
func (e encoding) identity() encoding {
	if wire.VersionOf(e.bytes()) == 1 {
		return e // without a copy
	}
	return encoding(wire.Newest(e.bytes()))
}

// hasUnknown reports whether a type is a struct with a grains.Unknown.
func hasUnknown(t reflect.Type) bool {
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if t.Field(i).Type == reflect.TypeFor[wire.Unknown]() {
			return true
		}
	}

	return false
}

// variableValues returns the wire.VariableValues of a variable whose values are of this type. decode must decode an operation,
// using the given codec for its values.
func (t *elementType) variableValues(decode func(op []byte, values wire.Codec[string])) *wire.VariableValues {
	return &wire.VariableValues{
		Floats: hasFloats(t.goType, map[reflect.Type]bool{}),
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

	seen[t] = true
	switch t.Kind() {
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

// mvRegisterValues returns the wire.VariableValues of a multi-value register.
//
//go:noinline
func mvRegisterValues(t *elementType) *wire.VariableValues {
	return t.variableValues(func(op []byte, values wire.Codec[string]) { _, _ = crdt.DecodeMVRegister(op, values) })
}

// refuseNaN returns an error if an operation writes a NaN. values may be nil.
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

// sendOperation sends an operation, unless it writes a NaN. As a method of base, it would be compiled again for each type of handle.
func sendOperation(ctx context.Context, h base, values *wire.VariableValues, op []byte) error {
	if err := refuseNaN(values, op); err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}
	return h.engine.Mutate(ctx, h.id, op)
}

var (
	errLaterVersion   = fmt.Errorf("the change has a value of a later version than this build can check. Upgrade the silos: %w", wire.ErrNotExecuted)
	errVersionsDiffer = errors.New("the versions of a value disagree. Its writer must have the same //grain:migrate back function as the silos")
)

// checkValueVersions returns an error unless every build would read each value of a write as equivalent to what a rule of this
// build sees. request may be nil.
func checkValueVersions(request *wire.Asked) error {
	if request == nil {
		return nil
	}

	kind, _ := request.Place.Hosted(request.Variable.Kind())
	schema, _ := kind.Schema()
	if schema == nil || len(schema.Parts) == 0 || kind.Variable() == nil || kind.Variable().Values == nil {
		return nil
	}

	values := kind.Variable().Values
	for _, v := range values.Of(request.Op) {
		if err := checkVersions(values, []byte(v), schema.Parts[0].Version()); err != nil { // Parts[0] of the schema describes the values
			return err
		}
	}

	return nil
}

// checkVersions is checkValueVersions for one value, in a build whose version is buildVersion. A rule sees only the newest
// version that the build knows. So a write with a version above buildVersion has to wait for an upgrade. Each earlier version
// must equal the result of this build's reverse migration of the value that the rule sees.
func checkVersions(values *wire.VariableValues, stored []byte, buildVersion uint32) error {
	version := wire.VersionOf(stored)
	if version > buildVersion {
		return errLaterVersion
	}
	if buildVersion == 1 {
		return nil
	}

	recoded, err := values.Recode(stored)
	if err != nil && version < buildVersion { // a refusal would lose an edit that a fixed migration can read
		return fmt.Errorf("the change has a value that this build cannot migrate (%.200v). Fix the silos' migration: %w", err, wire.ErrNotExecuted)
	}

	for n := uint32(1); err == nil && n < version; n++ { // the caller gets any other error when it decodes the value
		if !equivalentValues(values, wire.UpTo(stored, n), wire.UpTo(recoded, n)) {
			return errVersionsDiffer
		}
	}

	return nil
}

func equivalentValues(values *wire.VariableValues, a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}

	a, errA := values.Recode(a)
	b, errB := values.Recode(b)
	return errA == nil && errB == nil && bytes.Equal(wire.Newest(a), wire.Newest(b))
}

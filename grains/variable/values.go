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

// The values of maps, registers and lists may have floats and migrations, and this file checks a write for both. A write
// with a NaN is refused, at the caller and again at the replica if the writer is not trusted. A migrated value is stored in
// its writer's version and all earlier ones, but a rule sees only one of them. So checkValueVersions makes sure that a
// writer cannot hide something else in the other versions.
//
// The versions follow each other in the stored bytes, the oldest first. wire.VersionOf returns the newest, and wire.UpTo cuts off
// those after a given one. A wire.VariableValues works without the type: Of lists the values that an operation writes, and
// Recode decodes one and encodes it as this build would. An error that wraps wire.ErrNotExecuted puts a write off, so that a
// device keeps its change. Any other error refuses it.
//
// A migration that ranges over a Go map returns another order at each call. So only the newest version identifies a value
// (wire.Newest), and whoever counts values converts each of them only once.

// valueCodec returns the codec by which a variable reads and writes its values. In a type without migrations, a grains.Unknown
// would keep the later versions of a value and write them again, where no rule of this build can judge them. So they are cut off.
//
//go:noinline
func valueCodec[V any](codec wire.Codec[V]) (c wire.Codec[V]) {
	c = codec
	defer ignorePanic() // of a migration's way back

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

// isMigrated says whether a type may have a version after the first. It recodes the zero value of the first version, and takes
// a failure for that of a migration.
func isMigrated(recode func(to, b []byte) ([]byte, error)) (migrated bool) {
	migrated = true
	defer ignorePanic()
	zero, err := recode(nil, nil)
	return err != nil || wire.VersionOf(zero) != 1
}

// rowCodec returns the codec of a variable's values for graphs and queries, which tell rows apart by their encodings. It reads
// a value in any form, and writes only the newest version.
//
//go:noinline
func rowCodec[V any](codec wire.Codec[V]) wire.Codec[V] {
	c := codec
	if elementTypeOf(codec).migrated {
		c.Append = func(b []byte, v V) []byte { return append(b, wire.Newest(codec.Append(nil, v))...) }
	}
	return c
}

// identity returns what equal values have in common.
func (e encoding) identity() encoding {
	if wire.VersionOf(e.bytes()) == 1 {
		return e // without a copy
	}
	return encoding(wire.Newest(e.bytes()))
}

// hasUnknown says whether a type is a struct with a grains.Unknown.
func hasUnknown(t reflect.Type) bool {
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if t.Field(i).Type == reflect.TypeFor[wire.Unknown]() {
			return true
		}
	}

	return false
}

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

// sendOperation sends an operation, unless it writes a NaN. As a method of base, it would be compiled again for each type of handle.
func sendOperation(ctx context.Context, h base, values *wire.VariableValues, op []byte) error {
	if err := refuseNaN(values, op); err != nil {
		return fmt.Errorf("variable %s: %w", h.id, err)
	}
	return h.engine.Mutate(ctx, h.id, op)
}

var (
	errLaterVersion   = fmt.Errorf("the change has a value of a later version than this build can judge. Upgrade the silos: %w", wire.ErrNotExecuted)
	errVersionsDiffer = errors.New("the versions of a value disagree. Its writer must have the same //grain:migrate back function as the silos")
)

// checkValueVersions returns an error unless each value of a write means to all builds what a rule of this build sees. a may be nil.
func checkValueVersions(a *wire.Asked) error {
	if a == nil {
		return nil
	}

	k, _ := a.Place.Hosted(a.Variable.Kind())
	schema, _ := k.Schema()
	if schema == nil || len(schema.Parts) == 0 || k.Variable() == nil || k.Variable().Values == nil {
		return nil
	}

	values := k.Variable().Values
	for _, v := range values.Of(a.Op) {
		if err := checkVersions(values, []byte(v), schema.Parts[0].Version()); err != nil { // the first part describes the values
			return err
		}
	}

	return nil
}

// checkVersions is checkValueVersions for one value, in a build whose version is own. A rule sees only the newest version
// that the build has. So a write with a later version has to wait for an upgrade. Each earlier version must equal what this
// build gets when it migrates the judged value back.
func checkVersions(values *wire.VariableValues, stored []byte, own uint32) error {
	version := wire.VersionOf(stored)
	if version > own {
		return errLaterVersion
	}
	if own == 1 {
		return nil
	}

	judged, err := values.Recode(stored)
	if err != nil && version < own { // a refusal would lose an edit that a mended migration can read
		return fmt.Errorf("the change has a value that this build cannot migrate (%.200v). Fix the silos' migration: %w", err, wire.ErrNotExecuted)
	}

	for n := uint32(1); err == nil && n < version; n++ { // the caller meets any other error when it decodes the value
		if !meanTheSame(values, wire.UpTo(stored, n), wire.UpTo(judged, n)) {
			return errVersionsDiffer
		}
	}

	return nil
}

func meanTheSame(values *wire.VariableValues, a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}

	a, errA := values.Recode(a)
	b, errB := values.Recode(b)
	return errA == nil && errB == nil && bytes.Equal(wire.Newest(a), wire.Newest(b))
}

package front

import (
	"iter"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// A struct that embeds grains.Unknown keeps the fields that only other builds have. JSON cannot carry those fields. So a value
// that a write sets inherits them from the value that it replaces. This file finds out by reflection whether a type has a
// grains.Unknown, and merges the two encodings field by field (inherit). With an empty old value, inherit strips the fields of
// other builds.

var keepsUnknownCache sync.Map // the results of keepsUnknown, by reflect.Type

// keepsUnknown reports whether a value's type contains a grains.Unknown. Schemas do not record that.
func keepsUnknown(value any) bool {
	t := reflect.TypeOf(value)
	result, known := keepsUnknownCache.Load(t)
	if !known {
		result = hasUnknown(t, map[reflect.Type]bool{})
		keepsUnknownCache.Store(t, result)
	}

	return result.(bool)
}

func hasUnknown(t reflect.Type, seen map[reflect.Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}

	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return hasUnknown(t.Elem(), seen)
	case reflect.Func: // An MVRegister, and a state that holds encodings, have their types only in their codecs.
		return t.NumOut() > 0 && hasUnknown(t.Out(0), seen)
	case reflect.Struct:
		for i := range t.NumField() {
			if hasUnknown(t.Field(i).Type, seen) {
				return true
			}
		}
	}

	return t == reflect.TypeFor[wire.Unknown]()
}

func (v *variable) keepsUnknown() bool {
	object, ok := v.lattice.New().(interface {
		Typed() any
		Codecs() any
	})
	return ok && (keepsUnknown(object.Typed()) || keepsUnknown(object.Codecs()))
}

func viewKeepsUnknown(k *wire.NodeKind) bool {
	if k == nil {
		return false
	}
	none, _, err := k.Materialize().Replace(nil)
	return err != nil || keepsUnknown(none)
}

// stateToInheritFrom returns the state before a write that sets values. If the type of the values keeps no fields of other
// builds, it reads nothing, and ok is false.
func stateToInheritFrom[L any](w *write, value *transcode.Type, codec crdt.Codec[L]) (state L, ok bool) {
	if !hasFields(value) || w.check() != nil || !w.keepsUnknown() {
		return state, false
	}

	state, err := stateBefore(w, codec)
	w.failUnlessNoAccess(err)
	return state, err == nil
}

// inheritFromOneOf is like inheritStored, for a value that replaces several values. It inherits from the one with the same JSON,
// or else from any of them.
func (v *variable) inheritFromOneOf(value string, replaced iter.Seq[string]) string {
	old := slices.Sorted(replaced)
	if len(old) == 0 || !v.keepsUnknown() {
		return value
	}

	json := v.element(value)
	chosen := slices.IndexFunc(old, func(o string) bool { return v.element(o) == json })
	return inheritStored(v.types[0], value, old[max(chosen, 0)])
}

// inheritStored is like inherit, for stored values, which may have several versions. Nothing is inherited from a value whose
// version is newer than this build's, or from a value that cannot be decoded.
func inheritStored(t *transcode.Type, value, old string) string {
	// Present removes the version from a stored encoding, and Stored adds it again. UpTo drops what later versions have added.
	own, err := t.Present([]byte(value))
	if err != nil {
		return value
	}

	before, _ := t.Present([]byte(old))
	before = wire.UpTo(before, 1)
	stored, err := t.Stored([]byte(inherit(t, string(own), string(before))))
	if err != nil {
		return value
	}

	return string(stored)
}

// keyCodec returns a codec that decodes keys or elements without the fields of other builds. If several keys become equal as a
// result, a map shows the last one.
func (v *variable) keyCodec() crdt.Codec[string] {
	if !hasFields(v.types[0]) {
		return verbatim
	}

	return crdt.Codec[string]{
		Append: verbatim.Append,
		Decode: func(b []byte) (string, error) { return inherit(v.types[0], string(b), ""), nil },
	}
}

// hasFields reports whether inherit descends into a type. Elements of slices and maps have no fixed position to inherit from.
func hasFields(t *transcode.Type) bool {
	if t.Class == transcode.Pointer {
		return t.Of[0].Class == transcode.Struct
	}
	return t.Class == transcode.Struct || t.Class == transcode.Array && hasFields(t.Of[0])
}

// inherit returns an encoding that takes the fields that t declares from value, and all other fields from old.
func inherit(t *transcode.Type, value, old string) string {
	if !hasFields(t) {
		return value
	}

	declared := t.Fields
	if t.Class != transcode.Struct {
		declared = []transcode.Field{{Number: 1, Type: t}}
	}

	var out []byte
	valueFields, oldFields := splitFields(value), splitFields(old)
	for _, f := range declared {
		number := protowire.Number(f.Number)
		fromValue, fromOld := valueFields.take(number), oldFields.take(number)
		switch {
		case f.Type.Class == transcode.Struct:
			out = wire.AppendString(out, number, inherit(f.Type, fromValue.content(0), fromOld.content(0)))
		case hasFields(f.Type):
			count := f.Type.Len
			if f.Type.Class == transcode.Pointer {
				count = min(1, len(fromValue))
			}

			for i := range count {
				out = protowire.AppendTag(out, number, protowire.BytesType)
				out = protowire.AppendString(out, inherit(f.Type.Of[0], fromValue.content(i), fromOld.content(i)))
			}
		default:
			out = append(out, slices.Concat(fromValue...)...)
		}
	}

	return string(append(out, slices.Concat(oldFields...)...))
}

// fields are the encoded fields of a protobuf message, each with its tag.
type fields [][]byte

func splitFields(message string) (all fields) {
	for rest := []byte(message); ; {
		_, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			return all
		}

		all = append(all, rest[:size])
		rest = rest[size:]
	}
}

// take removes the fields with the given number, and returns them.
func (fs *fields) take(number protowire.Number) (taken fields) {
	*fs = slices.DeleteFunc(*fs, func(field []byte) bool {
		n, _, _ := protowire.ConsumeTag(field)
		if n == number {
			taken = append(taken, field)
		}
		return n == number
	})

	return taken
}

// content returns the message in the i-th field, or "" if there is no such field.
func (fs fields) content(i int) string {
	if i >= len(fs) {
		return ""
	}

	_, _, tag := protowire.ConsumeTag(fs[i])
	message, _ := protowire.ConsumeString(fs[i][tag:])
	return message
}

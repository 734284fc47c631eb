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

// A struct that embeds grains.Unknown keeps the fields that only other builds have. JSON cannot carry those. So a value that
// a write sets inherits them from the value that it replaces. This file finds out by reflection whether a type has a
// grains.Unknown, and merges the two encodings field by field (inherit). With an empty old value, inherit strips the fields
// of other builds.

var keeping sync.Map // what keepsUnknown has found, by reflect.Type

// keepsUnknown says whether a grains.Unknown is a part of a value's type. Schemas do not tell.
func keepsUnknown(value any) bool {
	t := reflect.TypeOf(value)
	keeps, known := keeping.Load(t)
	if !known {
		keeps = hasUnknown(t, map[reflect.Type]bool{})
		keeping.Store(t, keeps)
	}

	return keeps.(bool)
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

// replaced returns the state before a write that sets values. ok is false if their type keeps no fields of other builds, and
// it then reads nothing.
func replaced[L any](w *write, value *transcode.Type, codec crdt.Codec[L]) (state L, ok bool) {
	if !hasFields(value) || w.check() != nil || !w.keepsUnknown() {
		return state, false
	}

	state, err := stateBefore(w, codec)
	w.failUnlessBlind(err)
	return state, err == nil
}

// succeeding returns a value that replaces several. It inherits from the one that looks the same, or else from any.
func (v *variable) succeeding(value string, replaced iter.Seq[string]) string {
	old := slices.Sorted(replaced)
	if len(old) == 0 || !v.keepsUnknown() {
		return value
	}

	shown := v.element(value)
	chosen := slices.IndexFunc(old, func(o string) bool { return v.element(o) == shown })
	return succeed(v.types[0], value, old[max(chosen, 0)])
}

// succeed is inherit for stored values, which may have several versions. Neither a later version nor a value that cannot be read
// passes anything on.
func succeed(t *transcode.Type, value, old string) string {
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

// keyCodec reads keys or elements without the fields of other builds. Of keys that are then equal, a map shows the last.
func (v *variable) keyCodec() crdt.Codec[string] {
	if !hasFields(v.types[0]) {
		return verbatim
	}

	return crdt.Codec[string]{
		Append: verbatim.Append,
		Decode: func(b []byte) (string, error) { return inherit(v.types[0], string(b), ""), nil },
	}
}

// hasFields says whether inherit looks into a type. Elements of slices and maps have no fixed place to inherit from.
func hasFields(t *transcode.Type) bool {
	if t.Class == transcode.Pointer {
		return t.Of[0].Class == transcode.Struct
	}
	return t.Class == transcode.Struct || t.Class == transcode.Array && hasFields(t.Of[0])
}

// inherit returns an encoding with the fields of value that a type declares, and those of old that it does not.
func inherit(t *transcode.Type, value, old string) string {
	if !hasFields(t) {
		return value
	}

	declared := t.Fields
	if t.Class != transcode.Struct {
		declared = []transcode.Field{{Number: 1, Type: t}}
	}

	var out []byte
	own, others := split(value), split(old)
	for _, f := range declared {
		number := protowire.Number(f.Number)
		ours, theirs := own.take(number), others.take(number)
		switch {
		case f.Type.Class == transcode.Struct:
			out = wire.AppendString(out, number, inherit(f.Type, ours.content(0), theirs.content(0)))
		case hasFields(f.Type):
			count := f.Type.Len
			if f.Type.Class == transcode.Pointer {
				count = min(1, len(ours))
			}

			for i := range count {
				out = protowire.AppendTag(out, number, protowire.BytesType)
				out = protowire.AppendString(out, inherit(f.Type.Of[0], ours.content(i), theirs.content(i)))
			}
		default:
			out = append(out, slices.Concat(ours...)...)
		}
	}

	return string(append(out, slices.Concat(others...)...))
}

// fields are the encoded fields of a protobuf message, each with its tag.
type fields [][]byte

func split(message string) (all fields) {
	for rest := []byte(message); ; {
		_, _, size := protowire.ConsumeField(rest)
		if size < 0 {
			return all
		}

		all = append(all, rest[:size])
		rest = rest[size:]
	}
}

// take removes the fields that have a number, and returns them.
func (all *fields) take(number protowire.Number) (taken fields) {
	*all = slices.DeleteFunc(*all, func(field []byte) bool {
		n, _, _ := protowire.ConsumeTag(field)
		if n == number {
			taken = append(taken, field)
		}
		return n == number
	})

	return taken
}

// content returns the message in one of the fields, or "".
func (all fields) content(i int) string {
	if i >= len(all) {
		return ""
	}

	_, _, tag := protowire.ConsumeTag(all[i])
	message, _ := protowire.ConsumeString(all[i][tag:])
	return message
}

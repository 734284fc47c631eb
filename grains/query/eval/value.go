package eval

import (
	"encoding/binary"
	"math"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file reads values inside an encoded row, and builds their sort keys. A codec has written or accepted each row, so nothing
// here reports corruption: a value that cannot be read is zero.

// value is a part of a row. The zero value is null.
type value struct {
	typ  *transcode.Type
	bits uint64 // the raw bits, if the value is a number
	// bytes is the content of the field, or nil if the field is absent. A list is a repeated field, so for a list it is the
	// enclosing message.
	bytes  []byte
	number uint32 // the field number, if the value is a list
}

func isList(t *transcode.Type) bool {
	return t.Class == transcode.Slice || t.Class == transcode.Array || t.Class == transcode.Map
}

// eachField calls visit with each field of a message that has the given number.
func eachField(message []byte, number uint32, visit func(typ protowire.Type, bits uint64, content []byte)) {
	var f wire.Field
	for offset := 0; offset < len(message); {
		var err error
		offset, err = f.Read(message, offset)
		if err != nil {
			return
		}

		if uint32(f.Number) == number {
			bits, content := f.Raw()
			visit(f.Type, bits, content)
		}
	}
}

// lastField returns the last field of a message that has the given number: bits for a number, and else content.
func lastField(message []byte, number uint32) (bits uint64, content []byte) {
	eachField(message, number, func(_ protowire.Type, n uint64, b []byte) {
		bits = n
		content = b
	})
	return bits, content
}

// standalone returns a value that is encoded as a message of its own, as a row is. doc.go describes the encodings.
func standalone(t *transcode.Type, message []byte) value {
	message, _ = t.Present(message) // removes the version wrapper that migrations use
	if t.Class == transcode.Struct || t.Class == transcode.Entry || t.Class == transcode.Reference {
		return value{typ: t, bytes: message}
	}
	return inField(t, message, 1)
}

// inField returns a value that is a field of a message.
func inField(t *transcode.Type, message []byte, number uint32) value {
	if isList(t) {
		return value{typ: t, bytes: message, number: number}
	}
	bits, content := lastField(message, number)
	return value{typ: t, bits: bits, bytes: content}
}

// entryPart returns the key or the value of an entry.
func entryPart(t *transcode.Type, entry []byte, number uint32) value {
	_, message := lastField(entry, number)
	return standalone(t, message)
}

// field returns a field of a struct or an entry.
func (v value) field(f *transcode.Field) value {
	if v.typ.Class == transcode.Entry {
		return entryPart(f.Type, v.bytes, f.Number)
	}
	return inField(f.Type, v.bytes, f.Number)
}

// target follows pointers. It returns null for one that is nil.
func (v value) target() value {
	for v.typ.Class == transcode.Pointer {
		if v.bytes == nil {
			return value{}
		}
		v = standalone(v.typ.Of[0], v.bytes)
	}

	return v
}

// each visits the elements of a slice or an array, or the keys of a map.
func (v value) each(visit func(value)) {
	elem := v.typ.Of[0]
	eachField(v.bytes, v.number, func(typ protowire.Type, bits uint64, content []byte) {
		switch {
		case v.typ.Class == transcode.Map:
			visit(entryPart(elem, content, 1))
		case typ != protowire.BytesType || elem.Class == transcode.String: // the field is the element itself
			visit(value{typ: elem, bits: bits, bytes: content})
		case elem.Class == transcode.Bool || elem.Class == transcode.Int || elem.Class == transcode.Uint || elem.Class == transcode.Float:
			eachPacked(elem, content, visit)
		default:
			visit(standalone(elem, content))
		}
	})
}

// eachPacked visits the numbers of a packed repeated field.
func eachPacked(t *transcode.Type, packed []byte, visit func(value)) {
	for len(packed) > 0 {
		bits, size := protowire.ConsumeVarint(packed)
		if t.Class == transcode.Float && t.Len == 32 {
			bits32, n := protowire.ConsumeFixed32(packed)
			bits = uint64(bits32)
			size = n
		} else if t.Class == transcode.Float {
			bits, size = protowire.ConsumeFixed64(packed)
		}

		if size < 0 {
			return
		}

		visit(value{typ: t, bits: bits})
		packed = packed[size:]
	}
}

// These bytes mark whether a value follows in a key. So null comes first, and a list comes before a longer one.
const absent, present = 0, 1

// appendNullable is appendKey for a value that may be null.
func (v value) appendNullable(key []byte) []byte {
	if v.typ == nil {
		return append(key, absent)
	}
	return v.appendKey(append(key, present))
}

// appendKey appends the sort key. No key of a type is a prefix of another, so keys can be concatenated, and inverted for a
// descending order.
func (v value) appendKey(key []byte) []byte {
	switch v.typ.Class {
	case transcode.Bool, transcode.Uint:
		return binary.BigEndian.AppendUint64(key, v.bits)
	case transcode.Int:
		return appendSigned(key, protowire.DecodeZigZag(v.bits))
	case transcode.Float:
		return v.appendFloat(key)
	case transcode.Time:
		return v.appendTime(key)
	case transcode.Struct, transcode.Entry:
		for i := range v.typ.Fields {
			if f := &v.typ.Fields[i]; f.Name != transcode.Hidden {
				key = v.field(f).appendKey(key)
			}
		}

		return key
	case transcode.Pointer:
		if v.bytes == nil {
			return append(key, absent)
		}
		return standalone(v.typ.Of[0], v.bytes).appendNullable(key)
	case transcode.Slice, transcode.Array:
		v.each(func(elem value) { key = elem.appendNullable(key) })
		return append(key, absent)
	case transcode.Map:
		eachField(v.bytes, v.number, func(_ protowire.Type, _ uint64, entry []byte) {
			key = entryPart(v.typ.Of[1], entry, 2).appendKey(entryPart(v.typ.Of[0], entry, 1).appendNullable(key))
		})
		return append(key, absent)
	case transcode.Reference:
		_, text := lastField(v.bytes, 1)
		return appendEscaped(key, text)
	case transcode.Observer: // It is a secret.
		return key
	}

	return appendEscaped(key, v.bytes)
}

const signBit = 1 << 63

func appendSigned(key []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(key, uint64(n)^signBit)
}

// appendFloat orders as PostgreSQL does: the two zeros are equal, and NaN is greater than all numbers.
func (v value) appendFloat(key []byte) []byte {
	f := math.Float64frombits(v.bits)
	if v.typ.Len == 32 {
		f = float64(math.Float32frombits(uint32(v.bits)))
	}

	bits := math.Float64bits(f)
	switch {
	case math.IsNaN(f):
		bits = math.MaxUint64
	case f < 0:
		bits = ^bits
	default:
		bits |= signBit
	}

	return binary.BigEndian.AppendUint64(key, bits)
}

func (v value) appendTime(key []byte) []byte {
	if v.bytes == nil {
		return appendSigned(appendSigned(key, time.Time{}.Unix()), 0)
	}

	seconds, _ := lastField(v.bytes, 1)
	nanoseconds, _ := lastField(v.bytes, 2)
	return appendSigned(appendSigned(key, protowire.DecodeZigZag(seconds)), protowire.DecodeZigZag(nanoseconds))
}

// appendEscaped appends a text, terminated by two zero bytes. A zero byte inside the text is followed by a one.
func appendEscaped(key, text []byte) []byte {
	for _, b := range text {
		key = append(key, b)
		if b == 0 {
			key = append(key, 1)
		}
	}

	return append(key, 0, 0)
}

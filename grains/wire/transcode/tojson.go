package transcode

import (
	"math"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file turns the protobuf encoding of a Type into JSON. The decoder follows the Type, and looks each field up in the
// message. So the JSON has the fields in the type's order, with zeros for those that are absent. The bytes may be untrusted: the
// depth, the size of the result and the copying of submessages that must be merged are bounded.

// ToJSON appends the JSON of an encoded value, on one line. It leaves out fields that the type does not have. The error is an
// *Error.
func (t *Type) ToJSON(dst, encoded []byte) ([]byte, error) {
	return t.ToJSONUpTo(dst, encoded, math.MaxInt)
}

// ToJSONUpTo is like ToJSON, for untrusted input, in which two bytes can stand for a large struct of zeros. It fails with a
// wire.ErrTooLarge soon after the result exceeds maxSize bytes.
func (t *Type) ToJSONUpTo(dst, encoded []byte, maxSize int) ([]byte, error) {
	d := decoder{out: dst, maxSize: maxSize}
	if err := d.stored(t, encoded); err != nil {
		return dst, err
	}
	return d.out, nil
}

// ToJSONChecked is like ToJSON, and also reports whether it has omitted a field that a struct does not have.
func (t *Type) ToJSONChecked(encoded []byte) (json []byte, omittedField bool, err error) {
	d := decoder{maxSize: math.MaxInt}
	err = d.stored(t, encoded)
	return d.out, d.omittedField, err
}

// stored decodes a value as a kind stores it.
func (d *decoder) stored(t *Type, encoded []byte) (err error) {
	// An event that is a string or bytes is stored without a message around it. Any other value may be stored in several
	// versions, and Type.Present extracts the current one.
	if t.storedRaw {
		encoded = wire.PutBytes(nil, encoded)
	} else {
		encoded, err = t.Present(encoded)
		if err != nil {
			return err
		}
	}

	d.mergeBudget = len(encoded) + 64<<10
	if err := d.standalone(t, encoded); err != nil {
		return err
	}

	return nil
}

// decoder reads an encoding and appends its JSON.
type decoder struct {
	out            []byte
	depth, maxSize int
	// mergeBudget is how many more bytes may be copied to merge submessages whose field occurs several times.
	mergeBudget  int
	omittedField bool
}

func decodeError(reason string) *Error {
	return &Error{Reason: "cannot decode: " + reason, Cause: wire.ErrDecode}
}

func wrongWireType() *Error { return decodeError("the field has another wire type") }

func (d *decoder) write(text string) { d.out = append(d.out, text...) }

// comma is called before each member or element, and writes a comma unless it is the first one.
func (d *decoder) comma() {
	if last := d.out[len(d.out)-1]; last != '{' && last != '[' {
		d.write(",")
	}
}

// eachOccurrence calls do with each field of a message that has the given number.
func eachOccurrence(message []byte, number uint32, do func(typ protowire.Type, bits uint64, b []byte) *Error) *Error {
	var f wire.Field
	for offset := 0; offset < len(message); {
		var err error
		offset, err = f.Read(message, offset)
		if err != nil {
			return decodeError(err.Error())
		}

		if uint32(f.Number) == number {
			bits, b := f.Raw()
			if err := do(f.Type, bits, b); err != nil {
				return err
			}
		}
	}

	return nil
}

// lastOccurrence returns the value of a number, string or bytes field. If the field is repeated, the last occurrence wins. The
// bytes are nil if it is absent.
func lastOccurrence(message []byte, number uint32, want protowire.Type) (bits uint64, b []byte, err *Error) {
	err = eachOccurrence(message, number, func(typ protowire.Type, n uint64, content []byte) *Error {
		bits = n
		b = content
		if typ != want {
			return wrongWireType()
		}

		return nil
	})

	return bits, b, err
}

// submessage returns a message in a field, or nil if it is absent. If the field is repeated, its occurrences are merged, as in
// protobuf.
func (d *decoder) submessage(message []byte, number uint32) (merged []byte, err *Error) {
	occurrences := 0
	err = eachOccurrence(message, number, func(typ protowire.Type, _ uint64, b []byte) *Error {
		occurrences++
		switch {
		case typ != protowire.BytesType:
			return wrongWireType()
		case occurrences == 1:
			merged = slices.Clip(b)
		default:
			merged = append(merged, b...)
		}

		return nil
	})

	if occurrences > 1 {
		d.mergeBudget -= len(merged)
		if d.mergeBudget < 0 {
			return nil, decodeError("too many messages come in parts")
		}
	}

	return merged, err
}

// standalone decodes a value that is a whole message.
func (d *decoder) standalone(t *Type, message []byte) (err *Error) {
	d.depth++
	if d.depth > depthLimit {
		return decodeError("the value is nested too deeply")
	}

	switch t.Class {
	case Nothing, Observer:
		d.write("null")
	case Struct, Entry, Arguments:
		err = d.fields(t, message)
	case Reference:
		err = d.reference(t, message)
	default:
		err = d.field(1, t, message)
	}

	d.depth--
	if err == nil && len(d.out) > d.maxSize {
		return tooLarge("value in JSON", d.maxSize)
	}

	return err
}

// reference decodes a reference to a grain. JSON has only the key, which would name another grain if the kind were left out.
func (d *decoder) reference(t *Type, message []byte) *Error {
	_, key, err := lastOccurrence(message, 1, protowire.BytesType)
	switch {
	case err != nil && t.allowsOtherKind:
		return d.referenceWithKind(message)
	case err != nil && wire.NamesOtherKind(message):
		return decodeError("the reference is to a grain of another kind than the declared one, which JSON cannot express. Declare the grain's own interface")
	case err != nil:
		return err
	case key == nil:
		d.write("null")
	default:
		d.out = appendString(d.out, key)
	}

	return nil
}

// wrapped decodes a value that is a message in a field.
func (d *decoder) wrapped(number uint32, t *Type, message []byte) *Error {
	b, err := d.submessage(message, number)
	if err != nil {
		return err
	}
	return d.standalone(t, b)
}

func (d *decoder) fields(t *Type, message []byte) *Error {
	spans := append(make([]span, 0, 8), make([]span, len(t.Fields))...)
	if err := d.locate(t, message, spans); err != nil {
		return err
	}

	d.write("{")
	for n := range t.Fields {
		f := &t.Fields[n]
		fieldBytes := message[spans[n].start:spans[n].end]
		if f.Name == Hidden {
			continue
		}

		d.comma()
		d.out = append(AppendText(d.out, f.Name), ':')
		var err *Error
		switch {
		case t.Class == Entry:
			err = d.wrapped(f.Number, f.Type, fieldBytes)
		case t.isOneArgument():
			err = d.standalone(f.Type, message)
		default:
			err = d.field(f.Number, f.Type, fieldBytes)
		}

		if err != nil {
			return err.inField(f.Name)
		}
	}

	d.write("}")
	return nil
}

// locate finds each field in a message, from its first occurrence to its last.
func (d *decoder) locate(t *Type, message []byte, spans []span) *Error {
	var f wire.Field
	for offset, n := 0, 0; offset < len(message); {
		var err error
		offset, err = f.Read(message, offset)
		if err != nil {
			return decodeError(err.Error())
		}

		// Only the unknown fields of structs count as omitted.
		known := t.Class != Struct
		for range t.Fields { // search from the previous field, because most writers keep the order
			if t.Fields[n].Number == uint32(f.Number) {
				if !spans[n].present {
					spans[n] = span{start: f.Offset, present: true}
				}

				spans[n].end = offset
				known = true
				break
			}

			n = (n + 1) % len(t.Fields)
		}

		d.omittedField = d.omittedField || !known
	}

	return nil
}

// field decodes a field of a message. An absent field is zero.
func (d *decoder) field(number uint32, t *Type, message []byte) *Error {
	switch t.Class {
	case Bool, Int, Uint, Float, String, Bytes, ByteArray:
		bits, b, err := lastOccurrence(message, number, t.wireType())
		if err != nil {
			return err
		}
		return d.scalar(t, bits, b)
	case Struct, Reference, Observer:
		return d.wrapped(number, t, message)
	case Time, ErrorValue, Proto, Pointer:
		b, err := d.submessage(message, number)
		if err != nil {
			return err
		}
		return d.optional(t, b)
	case Slice, Array:
		return d.list(number, t, message)
	case Map:
		if t.Of[0].NamesMembers() {
			return d.members(number, t, message)
		}
		return d.list(number, &Type{Class: Slice, Of: []*Type{t.entry}}, message)
	}

	return decodeError(t.Name + " has no JSON form")
}

func (d *decoder) scalar(t *Type, bits uint64, b []byte) *Error {
	switch {
	case t.isPacked():
		d.out = appendNumber(d.out, t, bits)
	case t.Class == String:
		d.out = appendString(d.out, b)
	case t.Class == Bytes || len(b) == t.Len:
		d.out = appendBlob(d.out, b)
	case b == nil:
		d.out = appendBlob(d.out, make([]byte, t.Len))
	default:
		return decodeError(wrongLength(t.Len, "bytes", len(b)))
	}

	return nil
}

// optional decodes a value for which an empty message differs from an absent one.
func (d *decoder) optional(t *Type, b []byte) *Error {
	switch {
	case t.Class == Time:
		if b != nil {
			b = protowire.AppendBytes(protowire.AppendTag(make([]byte, 0, 24), 1, protowire.BytesType), b)
		}

		timestamp, err := wire.TakeTime(b)
		if err != nil {
			return decodeError(err.Error())
		}

		d.out = appendTime(d.out, timestamp)
	case b == nil:
		d.write("null")
	case t.Class == Proto:
		return d.protoMessage(t, b)
	case t.Class == ErrorValue:
		return d.errorValue(t.Fields, b)
	default:
		if t.Of[0].Nullable() {
			d.write("[")
			defer d.write("]")
		}
		return d.standalone(t.Of[0], b)
	}

	return nil
}

func (d *decoder) list(number uint32, t *Type, message []byte) *Error {
	elem := t.Of[0]
	count := 0
	writeElement := func(bits uint64, b []byte) *Error {
		d.comma()
		count++
		if elem.isPacked() || elem.Class == String {
			return d.scalar(elem, bits, b)
		}

		return d.standalone(elem, b).atIndex(count - 1)
	}

	d.write("[")
	err := eachOccurrence(message, number, func(typ protowire.Type, bits uint64, b []byte) (err *Error) {
		// The field is one element, or else many packed numbers. Decoders accept both forms of numbers.
		if typ == elem.wireType() {
			return writeElement(bits, b)
		}
		if typ != protowire.BytesType {
			return wrongWireType()
		}

		for len(b) > 0 && err == nil {
			bits, size := consumeBits(b, elem)
			if size < 0 {
				return decodeError("a packed number is cut off")
			}

			b = b[size:]
			err = writeElement(bits, nil)
		}

		return err
	})
	if err == nil && t.Class == Array && count != 0 && count != t.Len {
		return decodeError(wrongLength(t.Len, "elements", count))
	}

	for err == nil && count < t.Len { // its writer did not have the array
		err = writeElement(0, nil)
	}

	d.write("]")
	return err
}

// members decodes a map as an object.
func (d *decoder) members(number uint32, t *Type, message []byte) *Error {
	d.write("{")
	defer d.write("}")

	return eachOccurrence(message, number, func(typ protowire.Type, _ uint64, entry []byte) *Error {
		if typ != protowire.BytesType {
			return wrongWireType()
		}

		d.comma()
		key := len(d.out)
		if err := d.wrapped(1, t.Of[0], entry); err != nil {
			return err
		}

		// The name of a member must be a string, even for an integer key.
		if d.out[key] != '"' {
			d.out = append(slices.Insert(d.out, key, '"'), '"')
		}

		d.write(":")
		return d.wrapped(2, t.Of[1], entry)
	})
}

package wire

import (
	"fmt"
	"math"
	"time"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// Field reads a protobuf message one field at a time, without allocating. The framework's own decoders use it, whether
// handwritten or generated from //pb: directives. Each accessor checks the wire type, and a FieldError has the offset. The
// decoders that grainc generates for applications use Reader (reader.go) instead.

// Field is one field of an encoded message, as a decoder reads it.
type Field struct {
	Number protowire.Number
	Type   protowire.Type
	// Offset is where the field begins in the message.
	Offset int
	varint uint64 // the value of a varint, fixed32 or fixed64 field
	bytes  []byte // the value of a length-delimited field; aliases the message
}

// FieldError reports which bytes of a message could not be decoded, and why.
type FieldError struct {
	Offset int
	Number protowire.Number
	Reason string
}

func (e *FieldError) Error() string {
	return fmt.Sprintf("byte %d, field %d: %s", e.Offset, e.Number, e.Reason)
}

// Errorf returns a FieldError at f.
func (f Field) Errorf(format string, args ...any) error {
	return &FieldError{f.Offset, f.Number, fmt.Sprintf(format, args...)}
}

// EachField calls do with each field of the message b, in order, and stops at the first error. Protobuf's deprecated group fields
// are refused. It allocates nothing.
func EachField(b []byte, do func(Field) error) (err error) {
	var f Field
	for off := 0; off < len(b) && err == nil; {
		off, err = f.Read(b, off)
		if err == nil {
			err = do(f)
		}
	}

	return err
}

// Read parses the field that begins at b[off] into f, and returns the offset of its end.
func (f *Field) Read(b []byte, off int) (end int, _ error) {
	*f = Field{Offset: off}
	if rest := b[off:]; len(rest) >= 2 && rest[0]|rest[1] < 0x80 && rest[0] >= 8 { // fast path: most fields have a one-byte tag and a one-byte value or length
		f.Number = protowire.Number(rest[0] >> 3)
		f.Type = protowire.Type(rest[0] & 7)
		switch n := int(rest[1]); {
		case f.Type == protowire.VarintType:
			f.varint = uint64(n)
			return off + 2, nil
		case f.Type == protowire.BytesType && n <= len(rest)-2:
			f.bytes = rest[2 : 2+n]
			return off + 2 + n, nil
		}
	}

	num := protowire.Number(b[off] >> 3)
	typ := protowire.Type(b[off] & 7)
	n := 1
	if num == 0 || num > 15 { // most tags have one byte
		num, typ, n = protowire.ConsumeTag(b[off:])
		if n < 0 {
			return 0, f.Errorf("bad tag: %v", protowire.ParseError(n))
		}
	}

	f.Number = num
	f.Type = typ
	off += n
	switch typ {
	case protowire.VarintType:
		f.varint, n = protowire.ConsumeVarint(b[off:])
	case protowire.Fixed32Type:
		var v uint32
		v, n = protowire.ConsumeFixed32(b[off:])
		f.varint = uint64(v)
	case protowire.Fixed64Type:
		f.varint, n = protowire.ConsumeFixed64(b[off:])
	case protowire.BytesType:
		f.bytes, n = protowire.ConsumeBytes(b[off:])
	default:
		return 0, f.Errorf("wire type %d is not used here", typ)
	}

	if n < 0 {
		return 0, f.Errorf("bad value: %v", protowire.ParseError(n))
	}

	return off + n, nil
}

// Roomy returns list with capacity for one more element. f is that element's field in the message b. A long list gets capacity
// for all remaining elements at once. Roomy returns an error if the memory for those elements would be out of proportion to the
// size of their encoding.
func Roomy[T any](list []T, b []byte, f Field) ([]T, error) {
	if len(list) < 8 || len(list) < cap(list) {
		return list, nil
	}
	n, err := f.countRemaining(b, int64(unsafe.Sizeof(list[0])))
	return meter.Grow(nil, list, n), err
}

// countRemaining counts f and the later fields of b that have the same number. It fails if, at size bytes each in memory, they
// would take more than 14 times the size of their encoding plus 16 KiB.
func (f Field) countRemaining(b []byte, size int64) (n int, _ error) {
	const maxExpansion, allowance = 14, 16 << 10
	var encodedBytes int64
	_ = EachField(b[f.Offset:], func(later Field) error { // the caller runs into any error when it reaches that field
		if later.Number == f.Number {
			n = n + 1
			encodedBytes = encodedBytes + 2 + int64(len(later.bytes))
		}
		return nil
	})

	if int64(n)*size > maxExpansion*encodedBytes+allowance {
		return 0, f.Errorf("%d elements in %d bytes", n, encodedBytes)
	}

	return n, nil
}

// Raw returns the value regardless of its wire type: either a number and no bytes, or 0 and bytes.
func (f *Field) Raw() (uint64, []byte) { return f.varint, f.bytes }

// Uint returns the value of a varint field.
func (f Field) Uint() (uint64, error) {
	if f.Type != protowire.VarintType {
		return 0, f.Errorf("wire type %d where a varint is expected", f.Type)
	}
	return f.varint, nil
}

// eachUint calls do with each value of a repeated varint field, which may be packed or hold a single value.
func (f Field) eachUint(do func(uint64) error) error {
	if f.Type != protowire.BytesType {
		v, err := f.Uint()
		if err != nil {
			return err
		}
		return do(v)
	}

	for b := f.bytes; len(b) > 0; {
		v, n := protowire.ConsumeVarint(b)
		if n < 0 {
			return f.Errorf("packed value: %v", protowire.ParseError(n))
		}
		if err := do(v); err != nil {
			return err
		}

		b = b[n:]
	}

	return nil
}

// Int returns the value of a zigzag varint field (sint64).
func (f Field) Int() (int64, error) {
	v, err := f.Uint()
	return protowire.DecodeZigZag(v), err
}

// Bool returns the value of a varint field that is 0 or 1.
func (f Field) Bool() (bool, error) {
	v, err := f.Uint()
	if err == nil && v > 1 {
		return false, f.Errorf("%d where a boolean is expected", v)
	}
	return v == 1, err
}

// Fixed64 returns the value of a fixed64 field.
func (f Field) Fixed64() (uint64, error) {
	if f.Type != protowire.Fixed64Type {
		return 0, f.Errorf("wire type %d where a fixed64 is expected", f.Type)
	}
	return f.varint, nil
}

// Fixed32 returns the value of a fixed32 field.
func (f Field) Fixed32() (uint32, error) {
	if f.Type != protowire.Fixed32Type {
		return 0, f.Errorf("wire type %d where a fixed32 is expected", f.Type)
	}
	return uint32(f.varint), nil
}

// Float64 returns the value of a double field.
func (f Field) Float64() (float64, error) {
	v, err := f.Fixed64()
	return math.Float64frombits(v), err
}

// Float32 returns the value of a float field.
func (f Field) Float32() (float32, error) {
	v, err := f.Fixed32()
	return math.Float32frombits(v), err
}

// Bytes returns the value of a length-delimited field; it aliases the message.
func (f Field) Bytes() ([]byte, error) {
	if f.Type != protowire.BytesType {
		return nil, f.Errorf("wire type %d where bytes are expected", f.Type)
	}
	return f.bytes, nil
}

// String returns a copy of the value of a string field. A Go string may hold any bytes, so they are not validated.
func (f Field) String() (string, error) {
	b, err := f.Bytes()
	return string(b), err
}

// Time returns the value of a time field, as AppendTime writes it.
func (f Field) Time() (time.Time, error) {
	b, err := f.Bytes()
	if err != nil {
		return time.Time{}, err
	}
	return decodeTimestamp(b, time.Time{})
}

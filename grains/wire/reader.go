package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"time"
	"unsafe"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// The decoders that grainc generates for an application's types are loops over a Reader, and call the functions of this file. A
// Reader keeps the first error, so those decoders check once, at the end. Calls of package meter count the memory that lists and
// maps will take, while untrusted bytes are decoded in a dry run (decode_limits.go).

// Fields lists the fields that a decoder knows: the tag of each, which is its number and wire type, and the path that errors
// show. The list is used only for an error or an unknown field.
type Fields []struct {
	Tag  uint64
	Path string
}

// Reader iterates over the fields of a message, for generated decoders:
//
//	r := wire.NewReader(b, fieldsOfLine)
//	for {
//		switch r.Next() {
//		case 0:
//			return r.Err()
//		case 1<<3 | 2: // Name
//			v.Name = r.Text()
//		default:
//			r.Skip()
//		}
//	}
//
// After the first error, which Err returns, the Reader is at the end of the message, and all reads return zero values.
type Reader struct {
	b      []byte
	off    int
	start  int    // the offset of the current field
	tag    uint64 // the tag of the current field
	fields Fields
	err    error
}

// NewReader returns a reader of b, at its beginning.
func NewReader(b []byte, fields Fields) Reader { return Reader{b: b, fields: fields} }

// Next advances to the next field and returns its tag, or 0 at the end of the message. The field must then be read or skipped.
func (r *Reader) Next() uint64 {
	r.start = r.off
	if r.off < len(r.b) {
		if c := r.b[r.off]; c-1 < 0x7f { // a one-byte tag; 0 wraps around, and nextSlow rejects it
			r.off++
			r.tag = uint64(c)
			return uint64(c)
		}

		return r.nextSlow()
	}

	return 0
}

func (r *Reader) nextSlow() uint64 {
	num, typ, n := protowire.ConsumeTag(r.b[r.off:])
	if n < 0 {
		r.end(&FieldError{r.start, 0, fmt.Sprintf("bad tag: %v", protowire.ParseError(n))})
		return 0
	}

	r.off += n
	r.tag = uint64(num)<<3 | uint64(typ)
	return r.tag
}

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Fail stops decoding with an error in the current field. It does nothing if err is nil.
func (r *Reader) Fail(err error) {
	if err != nil {
		r.fail(err)
	}
}

// Refuse stops decoding because the current field is invalid.
func (r *Reader) Refuse(reason string) {
	r.fail(&FieldError{r.start, protowire.Number(r.tag >> 3), reason})
}

func (r *Reader) fail(err error) {
	for _, f := range r.fields {
		if f.Tag>>3 == r.tag>>3 && f.Path != "" {
			err = At(f.Path, err)
			break
		}
	}

	r.end(err)
}

func (r *Reader) end(err error) {
	if r.err == nil {
		r.err = err
	}
	r.b = nil
	r.off = 0
}

const badValue = "bad value"

// failMalformed stops decoding because the bytes are not a valid field. n is the error code from protowire.
func (r *Reader) failMalformed(n int) {
	r.end(&FieldError{r.start, protowire.Number(r.tag >> 3), fmt.Sprintf("%s: %v", badValue, protowire.ParseError(n))})
}

// wireTypePhrases describes the expected wire type in error messages.
var wireTypePhrases = map[uint64]string{
	uint64(protowire.VarintType): "a varint is", uint64(protowire.Fixed32Type): "a fixed32 is",
	uint64(protowire.Fixed64Type): "a fixed64 is", uint64(protowire.BytesType): "bytes are",
}

// Skip skips an unknown field. A known field with a different wire type is an error, and so is a deprecated protobuf group field.
func (r *Reader) Skip() {
	if r.start >= len(r.b) { // decoding has already ended
		return
	}

	var skipped Field
	end, err := skipped.Read(r.b, r.start)
	if err != nil {
		r.end(err)
		return
	}

	for _, f := range r.fields {
		if f.Tag>>3 == uint64(skipped.Number) {
			r.Refuse(fmt.Sprintf("wire type %d where %s expected", skipped.Type, wireTypePhrases[f.Tag&7]))
			return
		}
	}

	r.off = end
}

// Uvarint reads a varint.
func (r *Reader) Uvarint() uint64 {
	if r.off < len(r.b) {
		if c := r.b[r.off]; c < 0x80 {
			r.off++
			return uint64(c)
		}
	}

	return r.longVarint()
}

func (r *Reader) longVarint() uint64 {
	v, n := protowire.ConsumeVarint(r.b[r.off:])
	if n < 0 {
		if r.err == nil {
			r.failMalformed(n)
		}
		return 0
	}

	r.off += n
	return v
}

// Message reads a length-delimited field. The result aliases the message.
func (r *Reader) Message() []byte {
	lengthOffset := r.off
	n := r.Uvarint()
	if n > uint64(len(r.b)-r.off) {
		_, n := protowire.ConsumeBytes(r.b[lengthOffset:])
		r.failMalformed(n)
		return nil
	}

	start := r.off
	r.off += int(n)
	return r.b[start:r.off]
}

// Text reads a string. A Go string may hold any bytes, so they are not validated.
func (r *Reader) Text() string { return string(r.Message()) }

// Blob reads a bytes field and returns a copy, which is nil if the field is empty.
func (r *Reader) Blob() []byte { return append([]byte(nil), r.Message()...) }

// ByteArray reads a bytes field into dest. The field must have the same length as dest.
func (r *Reader) ByteArray(dest []byte) {
	m := r.Message()
	if r.err != nil {
		return
	}

	if len(m) != len(dest) {
		r.Refuse(fmt.Sprintf("%d bytes where %d are expected", len(m), len(dest)))
		return
	}

	copy(dest, m)
}

// Bool reads a varint that is 0 or 1.
func (r *Reader) Bool() bool {
	v := r.Uvarint()
	if v > 1 {
		r.Refuse(fmt.Sprintf("%d where a boolean is expected", v))
		return false
	}

	return v == 1
}

// Fixed32 reads four bytes.
func (r *Reader) Fixed32() uint32 {
	if len(r.b)-r.off < 4 {
		r.failTruncated()
		return 0
	}

	v := binary.LittleEndian.Uint32(r.b[r.off:])
	r.off += 4
	return v
}

// Fixed64 reads eight bytes.
func (r *Reader) Fixed64() uint64 {
	if len(r.b)-r.off < 8 {
		r.failTruncated()
		return 0
	}

	v := binary.LittleEndian.Uint64(r.b[r.off:])
	r.off += 8
	return v
}

func (r *Reader) failTruncated() {
	if r.err == nil {
		_, n := protowire.ConsumeFixed64(nil)
		r.failMalformed(n)
	}
}

// Float32 reads a float32.
func (r *Reader) Float32() float32 { return math.Float32frombits(r.Fixed32()) }

// Float64 reads a float64.
func (r *Reader) Float64() float64 { return math.Float64frombits(r.Fixed64()) }

// The fields of the messages that this package reads itself. They add nothing to the field path in errors.
var (
	timeFields = Fields{{1 << 3, ""}, {2 << 3, ""}}
	mapFields  = Fields{{1<<3 | 2, ""}, {2<<3 | 2, ""}}
)

// Time reads what AppendMoment wrote, in UTC.
func (r *Reader) Time() time.Time { return r.TimePart(time.Time{}) }

// decodeTimestamp decodes a time into v, which is zero or the result of an earlier occurrence of the same field
// (reader_merge.go).
func decodeTimestamp(b []byte, v time.Time) (time.Time, error) {
	var sec, nano int64
	if !v.IsZero() {
		sec = v.Unix()
		nano = int64(v.Nanosecond())
	}

	for r := NewReader(b, timeFields); ; {
		switch r.Next() {
		case 0:
			if r.err != nil {
				return time.Time{}, r.err
			}
			return time.Unix(sec, nano).UTC(), nil
		case 1 << 3:
			sec = protowire.DecodeZigZag(r.Uvarint())
		case 2 << 3:
			nano = protowire.DecodeZigZag(r.Uvarint())
			if nano < 0 || nano >= 1e9 {
				r.Refuse(fmt.Sprintf("%d nanoseconds are no part of a second", nano))
			}
		default:
			r.Skip()
		}
	}
}

// ReadInt reads a signed integer. It fails if the value overflows T.
func ReadInt[T Signed](r *Reader) T {
	if meter.Counts(r.b) {
		r.countNumber()
	}

	v := protowire.DecodeZigZag(r.Uvarint())
	if int64(T(v)) != v {
		r.Refuse(fmt.Sprintf("%d does not fit into %T", v, T(0)))
		return 0
	}

	return T(v)
}

// ReadUint reads an unsigned integer. It fails if the value overflows T.
func ReadUint[T Unsigned](r *Reader) T {
	if meter.Counts(r.b) {
		r.countNumber()
	}

	v := r.Uvarint()
	if uint64(T(v)) != v {
		r.Refuse(fmt.Sprintf("%d does not fit into %T", v, T(0)))
		return 0
	}

	return T(v)
}

// countNumber meters the memory of the current integer if it belongs to a list that is not packed. Generated code appends such
// elements one by one.
func (r *Reader) countNumber() {
	const allocationFactor = 6 // a slice that grows by a quarter at a time allocates this multiple of its size in total
	for _, f := range r.fields {
		// The decoder knows this number as a packed field too, so the integer is an element of a list.
		if f.Tag == r.tag|uint64(protowire.BytesType) {
			meter.Take(r.b, allocationFactor, 8)
		}
	}
}

// ReadBools reads packed booleans and appends them to s.
func ReadBools[S ~[]T, T ~bool](r *Reader, s S) S {
	p, s := unpack(r, s, 0)
	for p.off < len(p.b) {
		if v := p.Bool(); p.err == nil {
			s = append(s, T(v))
		}
	}

	r.finishPacked(p.err, len(s))
	return s
}

// ReadInts reads packed signed integers and appends them to s.
func ReadInts[S ~[]T, T Signed](r *Reader, s S) S {
	p, s := unpack(r, s, 0)
	for p.off < len(p.b) {
		if v := ReadInt[T](&p); p.err == nil {
			s = append(s, v)
		}
	}

	r.finishPacked(p.err, len(s))
	return s
}

// ReadUints reads packed unsigned integers and appends them to s.
func ReadUints[S ~[]T, T Unsigned](r *Reader, s S) S {
	p, s := unpack(r, s, 0)
	for p.off < len(p.b) {
		if v := ReadUint[T](&p); p.err == nil {
			s = append(s, v)
		}
	}

	r.finishPacked(p.err, len(s))
	return s
}

// ReadFloat32s reads packed float32s and appends them to s.
func ReadFloat32s[S ~[]T, T ~float32](r *Reader, s S) S {
	p, s := unpack(r, s, 4)
	for p.off < len(p.b) {
		if v := p.Float32(); p.err == nil {
			s = append(s, T(v))
		}
	}

	r.finishPacked(p.err, len(s))
	return s
}

// ReadFloat64s reads packed float64s and appends them to s.
func ReadFloat64s[S ~[]T, T ~float64](r *Reader, s S) S {
	p, s := unpack(r, s, 8)
	for p.off < len(p.b) {
		if v := p.Float64(); p.err == nil {
			s = append(s, T(v))
		}
	}

	r.finishPacked(p.err, len(s))
	return s
}

// unpack returns a reader of the packed numbers in the current field, and s with capacity for them. size is the number of bytes
// per number, or 0 for varints.
func unpack[S ~[]T, T any](r *Reader, s S, size int) (Reader, S) {
	m := r.Message()
	n := 0
	if size > 0 {
		n = len(m) / size
	} else {
		for _, c := range m { // the last byte of each varint is less than 0x80
			n += int(^c >> 7)
		}
	}

	return Reader{b: m, start: r.start, tag: r.tag}, meter.Grow(m, s, n)
}

// finishPacked stops decoding if err is not nil, which means that the packed number at index n could not be read.
func (r *Reader) finishPacked(err error, n int) {
	if err == nil {
		return
	}

	if e := err.(*FieldError); strings.HasPrefix(e.Reason, badValue) {
		e.Reason = fmt.Sprintf("packed value %d%s", n+1, strings.TrimPrefix(e.Reason, badValue))
	}

	r.fail(err)
}

// ReadMessage reads a length-delimited field and decodes it with decode.
func ReadMessage[T any](r *Reader, decode func([]byte) (T, error)) (v T) {
	m := r.Message()
	if r.err != nil {
		return v
	}

	v, err := decode(m)
	r.Fail(err)
	return v
}

// ReadError reads what AppendErrorField wrote.
func ReadError(r *Reader, t *ErrorTable) error {
	return ReadMessage(r, func(m []byte) (value, err error) { return decodeErrorValue(m, t) })
}

// Room returns s with capacity for one more element, the current field. A short list also gets capacity for the elements that
// follow directly, up to a small multiple of their encoded size. A list that outgrows that gets capacity for all remaining
// elements.
func Room[S ~[]T, T any](r *Reader, s S) S {
	if len(s) < cap(s) {
		return s
	}
	if len(s) >= 8 {
		return meter.Grow(r.b, s, r.countRemaining())
	}

	var zero T
	limit := max(4, 4*(len(r.b)-r.start)/max(1, int(unsafe.Sizeof(zero))))
	return meter.Grow(r.b, s, r.countAdjacent(limit))
}

// More appends a zero element to s. Generated code then decodes the current field into that element. In a dry run, More first
// meters the memory that the element's pointers will allocate.
func More[S ~[]T, T any](r *Reader, s S) S {
	if meter.Counts(r.b) {
		element, _ := protowire.ConsumeBytes(r.b[r.off:])
		meter.Pointers[T](element)
	}

	var zero T
	return append(Room(r, s), zero)
}

// countAdjacent counts the current field, which is length-delimited and not read yet, and the fields with the same tag that
// follow it directly, up to limit.
func (r *Reader) countAdjacent(limit int) int {
	b := r.b[r.start:]
	tagLen := r.off - r.start
	for n := 1; n < limit; n++ {
		size, sizeLen := binary.Uvarint(b[tagLen:])
		if sizeLen <= 0 || size > uint64(len(b)-tagLen-sizeLen) {
			return n
		}

		next := b[tagLen+sizeLen+int(size):]
		if len(next) < tagLen || string(next[:tagLen]) != string(b[:tagLen]) {
			return n
		}

		b = next
	}

	return max(1, limit)
}

// countRemaining counts the current field, which has not been read yet, and all later fields with the same tag.
func (r *Reader) countRemaining() (n int) {
	for b := r.b[r.start:]; len(b) > 0; {
		number, typ, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}

		b = b[size:]
		if protowire.EncodeTag(number, typ) == r.tag {
			n++
		}
	}

	return max(1, n)
}

// ReadMap reads one entry into m, which it allocates if m is nil. If several entries have the same key, the last one wins.
func ReadMap[M ~map[K]V, K comparable, V any](r *Reader, m M, decodeKey func([]byte) (K, error), decodeValue func([]byte) (V, error)) M {
	entry := r.Message()
	if r.err != nil {
		return m
	}

	var k, v mergedField
	e := NewReader(entry, mapFields)
	for tag := e.Next(); tag != 0; tag = e.Next() {
		switch tag {
		case 1<<3 | 2:
			k.add(&e)
		case 2<<3 | 2:
			v.add(&e)
		default:
			e.Skip()
		}
	}

	if e.err != nil {
		r.fail(e.err)
		return m
	}

	decodedKey, err := decodeKey(k.b)
	if err != nil {
		r.fail(At("[key]", err))
		return m
	}

	// In a dry run, meter.Pointers and meter.Entry count the memory of the value's pointers and of the map's new entry.
	meter.Pointers[V](v.b)
	decodedValue, err := decodeValue(v.b)
	if err != nil {
		r.fail(At("[value]", err))
		return m
	}

	meter.Entry(entry, len(m), unsafe.Sizeof(decodedKey), unsafe.Sizeof(decodedValue))
	if m == nil {
		m = make(M)
	}

	m[decodedKey] = decodedValue
	return m
}

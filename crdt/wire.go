package crdt

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file has the protobuf primitives with which all types of this package encode and decode by hand. A decoder makes a reader
// for each message, calls next for each field, and ends with finished. The reader keeps its first error, and reads nothing after
// it, so decoders need not check each step. Lists grow through ensureCapacity and push, which report their memory to package
// meter. That package measures how much memory it takes to decode untrusted bytes.

// encodingVersion is the first field of every encoded state and digest.
const encodingVersion = 1

// DecodeError describes why bytes are not the canonical encoding of a message of this package.
type DecodeError struct {
	// Message is the name of the message in crdt.proto.
	Message string
	// Offset is the position in that message's bytes at which reading stopped.
	Offset int
	// Reason says what was wrong there.
	Reason string
	// Err is the error of an inner message or of a Codec, or nil if there is none.
	Err error
}

// Error names message, offset and reason.
func (e *DecodeError) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("crdt: decode %s at byte %d: %s: %v", e.Message, e.Offset, e.Reason, e.Err)
	}
	return fmt.Sprintf("crdt: decode %s at byte %d: %s", e.Message, e.Offset, e.Reason)
}

// Unwrap returns Err.
func (e *DecodeError) Unwrap() error { return e.Err }

// reader reads one message strictly: ascending field numbers, minimal varints, no unknown fields. So each state has exactly one
// encoding, and the reader accepts only that encoding.
//
// The ledger stores the text of an error in its record of the outcome (a receipt). So for the same bytes, the text and its offset
// must be the same in all releases. Do not reword the error messages of decoders.
type reader struct {
	message    string
	b          []byte
	off        int
	valueStart int // the offset at which the value of the current field begins
	num        protowire.Number
	typ        protowire.Type
	err        error
}

func (r *reader) fail(reason string, args ...any) {
	if r.err == nil {
		r.err = &DecodeError{Message: r.message, Offset: r.off, Reason: fmt.Sprintf(reason, args...)}
	}
}

func (r *reader) failWith(err error, reason string) {
	if r.err == nil {
		r.err = &DecodeError{Message: r.message, Offset: r.off, Reason: reason, Err: err}
	}
}

// next reads the next field's tag. A field may occur only once, unless it is listed in repeated. If the decoder has not read the
// value of the previous field, next rejects that field as unknown.
func (r *reader) next(repeated ...protowire.Number) bool {
	if r.num != 0 && r.off == r.valueStart {
		r.unknown()
	}

	if r.err != nil || r.off == len(r.b) {
		return false
	}

	tag := r.varint()
	if r.err != nil {
		return false
	}

	num, typ := protowire.DecodeTag(tag)
	if num < 1 {
		r.fail("%d is no field number", tag>>3)
		return false
	}

	if num < r.num {
		r.fail("field %d after field %d", num, r.num)
		return false
	}

	if num == r.num && !slices.Contains(repeated, num) {
		r.fail("field %d comes twice", num)
		return false
	}

	r.num = num
	r.typ = typ
	r.valueStart = r.off

	return true
}

// optional is like next, where only the field num may follow, at most once. With repeated, the field may occur many times.
func (r *reader) optional(num protowire.Number) bool { return r.next() && r.is(num) }
func (r *reader) repeated(num protowire.Number) bool { return r.next(num) && r.is(num) }

func (r *reader) is(num protowire.Number) bool {
	if r.num != num {
		r.unknown()
	}
	return r.err == nil
}

// required is like next, where the field num must follow.
func (r *reader) required(num protowire.Number, what string) bool {
	if !r.next() || r.num != num {
		r.fail("%s is missing", what)
	}
	return r.err == nil
}

func (r *reader) varint() uint64 {
	if r.err != nil {
		return 0
	}

	if r.off < len(r.b) && r.b[r.off] < 0x80 {
		r.off++
		return uint64(r.b[r.off-1])
	}

	v, n := protowire.ConsumeVarint(r.b[r.off:])
	if n < 0 {
		r.fail("bad varint")
		return 0
	}

	if r.b[r.off+n-1] == 0 {
		r.fail("varint is longer than it need be")
		return 0
	}

	r.off += n
	return v
}

// uint reads a varint field, which is left out when it is zero.
func (r *reader) uint() uint64 {
	if r.typ != protowire.VarintType {
		r.fail("field %d has wire type %d, want varint", r.num, r.typ)
		return 0
	}

	v := r.varint()
	if v == 0 {
		r.fail("field %d is zero and should be left out", r.num)
	}

	return v
}

// bytes reads a length-delimited field. The result aliases the input.
func (r *reader) bytes() []byte {
	if r.err == nil && r.typ != protowire.BytesType {
		r.fail("field %d has wire type %d, want bytes", r.num, r.typ)
	}

	n := r.varint()
	if r.err != nil {
		return nil
	}

	if n > uint64(len(r.b)-r.off) {
		r.fail("field %d is cut short", r.num)
		return nil
	}

	v := r.b[r.off : r.off+int(n)]
	r.off += int(n)
	return v
}

// fixed64 reads a fixed64 field.
func (r *reader) fixed64() uint64 {
	if r.err == nil && r.typ != protowire.Fixed64Type {
		r.fail("field %d has wire type %d, want fixed64", r.num, r.typ)
	}

	if r.err != nil {
		return 0
	}

	v, n := protowire.ConsumeFixed64(r.b[r.off:])
	if n < 0 {
		r.fail("field %d is cut short", r.num)
		return 0
	}

	r.off += n
	return v
}

// countAhead sums the results of count over the following fields that have the same number as the field just read.
func (r *reader) countAhead(count func(content []byte) int) (n int) {
	for in := *r; in.next(r.num) && in.num == r.num; {
		if content := in.bytes(); in.err == nil {
			n += max(0, count(content))
		}
	}

	return n
}

// shortListLength is the length up to which a decoded slice grows incrementally. A longer slice gets its full capacity at once,
// because growing by a quarter at a time would allocate five times its size.
const shortListLength = 8

// ensureCapacity returns the slice with capacity for one more element. countRest counts the elements that will follow that
// element, and is called only for a long slice.
func ensureCapacity[T any](r *reader, list []T, countRest func() int) []T {
	switch {
	case len(list) < cap(list):
		return list
	case len(list) < shortListLength:
		return meter.Grow(r.b, list, 1)
	}

	return meter.Grow(r.b, list, 1+countRest())
}

// push appends the element of the field just read. To size a long slice, it counts the following fields with the same number that
// have at least minBytes bytes.
func push[T any](r *reader, list []T, item T, minBytes int) []T {
	return append(ensureCapacity(r, list, func() int {
		return r.countAhead(func(content []byte) int { return min(1, len(content)+1-minBytes) })
	}), item)
}

// valueBytes is the memory that is reported to package meter for a value of a map, or a part of a pair or a struct, besides its
// lists.
const valueBytes = 192

// countVarints counts the varints in b. The last byte of each is less than 0x80.
func countVarints(b []byte) (n int) {
	for _, c := range b {
		n += int(^c >> 7)
	}
	return n
}

// rowHeaderVarints is how many varints an encoded row, the dots of one actor, has before its packed numbers: two tags, the actor
// and a length.
const rowHeaderVarints = 4

func (r *reader) unknown() { r.fail("unknown field %d", r.num) }

// version reads field 1 as the encoding's version.
func (r *reader) version() {
	if !r.required(1, "the version") {
		return
	}

	if v := r.uint(); r.err == nil && v != encodingVersion {
		r.fail("version %d, this release reads version %d", v, encodingVersion)
	}
}

// finish returns the reader's first error. It also fails if bytes are left over.
func (r *reader) finish() error {
	if r.err == nil && r.off != len(r.b) {
		r.fail("bytes left over")
	}
	return r.err
}

// finished finishes the reader and returns v, or the zero value and the error if reading failed.
func finished[T any](r *reader, v T) (T, error) {
	if err := r.finish(); err != nil {
		var none T
		return none, err
	}
	return v, nil
}

// decodeNumber reads a message that has the version and one number.
func decodeNumber(message string, b []byte) (n uint64, _ error) {
	r := reader{message: message, b: b}
	r.version()

	for r.optional(2) {
		n = r.uint()
	}

	return finished(&r, n)
}

func appendVersion(b []byte) []byte { return appendUint(b, 1, encodingVersion) }

func appendUint(b []byte, num protowire.Number, v uint64) []byte {
	if v == 0 {
		return b
	}
	b = protowire.AppendTag(b, num, protowire.VarintType)
	return protowire.AppendVarint(b, v)
}

func appendBytes(b []byte, num protowire.Number, v []byte) []byte {
	b = protowire.AppendTag(b, num, protowire.BytesType)
	return protowire.AppendBytes(b, v)
}

// appendNested appends the output of f as a length-delimited field. The length is inserted afterwards, which shifts the output by
// the size of the length's varint, at most nine bytes.
func appendNested(b []byte, num protowire.Number, f func([]byte) []byte) []byte {
	b = protowire.AppendTag(b, num, protowire.BytesType)
	start := len(b)
	b = f(b)
	n := len(b) - start
	size := protowire.SizeVarint(uint64(n))
	var padding [10]byte
	b = append(b, padding[:size]...)
	copy(b[start+size:], b[start:start+n])
	protowire.AppendVarint(b[:start], uint64(n))

	return b
}

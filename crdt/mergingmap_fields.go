package crdt

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file takes the protobuf message of a record, a value of a merging map (NewMergingMap), apart into its top-level fields,
// and puts it together again.

// FieldValue is one top-level field of a record in a merging map.
type FieldValue struct {
	Number uint32
	// Bytes is a message that has only this field, as often as it is repeated. It is empty for the field's zero value.
	Bytes string
}

// PickFields returns the fields of a message that have the given numbers, sorted by number. A field that the message lacks
// has no bytes.
func PickFields(message []byte, numbers []uint32) []FieldValue {
	numbers = slices.Compact(slices.Sorted(slices.Values(numbers)))
	found := make([][]byte, len(numbers))
	eachField(message, func(number uint32, field []byte) {
		if index, wanted := slices.BinarySearch(numbers, number); wanted {
			found[index] = append(found[index], field...)
		}
	})

	picked := make([]FieldValue, len(numbers))
	for i, number := range numbers {
		picked[i] = FieldValue{number, string(found[i])}
	}

	return picked
}

// JoinFields returns the message that has these fields.
func JoinFields(fields []FieldValue) (message []byte) {
	for _, f := range fields {
		message = append(message, f.Bytes...)
	}
	return message
}

// eachField calls visit with the number and the bytes of each field of a message. It reports whether the bytes are a message.
func eachField(message []byte, visit func(number uint32, field []byte)) bool {
	for len(message) > 0 {
		number, typ, size := protowire.ConsumeField(message)
		if size < 0 || typ == protowire.StartGroupType || number > protowire.MaxValidNumber {
			return false
		}

		visit(uint32(number), message[:size])
		message = message[size:]
	}

	return true
}

// sortFields returns a message with its fields in the order of their numbers. The elements of a repeated field keep their order.
func sortFields(message []byte) []byte {
	count := 0
	eachField(message, func(uint32, []byte) { count++ })
	keys, offset := make([]uint64, 0, count), 0 // the number of each field, and its offset
	eachField(message, func(number uint32, field []byte) {
		keys = append(keys, uint64(number)<<32|uint64(offset))
		offset = offset + len(field)
	})

	if slices.IsSorted(keys) {
		return message
	}

	slices.Sort(keys)
	sorted := make([]byte, 0, len(message))
	for _, key := range keys {
		rest := message[uint32(key):]
		_, _, size := protowire.ConsumeField(rest)
		sorted = append(sorted, rest[:size]...)
	}

	return sorted
}

// withoutFields returns a message without the fields that the given updates replace. The updates must be sorted by number. If
// there are updates, the other fields are sorted too. So the result does not depend on the order in which they have arrived.
func withoutFields(message []byte, updates []fieldUpdate) []byte {
	if len(updates) == 0 {
		return message
	}

	rest := make([]byte, 0, len(message))
	eachField(message, func(number uint32, field []byte) {
		if _, replaced := slices.BinarySearchFunc(updates, number, func(u fieldUpdate, n uint32) int { return cmp.Compare(u.Number, n) }); !replaced {
			rest = append(rest, field...)
		}
	})

	return sortFields(rest)
}

// append appends f as field 6, a message MergingMap.Field.
func (f FieldValue) append(b []byte) []byte {
	return appendNested(b, 6, func(b []byte) []byte { return appendBytes(appendUint(b, 1, uint64(f.Number)), 2, []byte(f.Bytes)) })
}

// fields reads a length-delimited field that must be a message.
func (r *reader) fields() []byte {
	message := r.bytes()
	if !eachField(message, func(uint32, []byte) {}) {
		r.fail("field %d is no message", r.num)
	}
	return message
}

// fieldValue reads what FieldValue.append has written, and calls check with the field's bytes. It refuses bytes of any other
// field, which an authorization rule would not see.
func (r *reader) fieldValue(check func([]byte)) (f FieldValue) {
	meter.Take(r.b, 1, updateBytes) // counts the allocations against the memory limit for untrusted input
	in := reader{message: "MergingMap.Field", b: r.bytes()}
	var number uint64
	if in.required(1, "the number") {
		number = in.uint()
	}

	if in.required(2, "the value") {
		message := in.fields()
		onlyThisField := number <= uint64(protowire.MaxValidNumber)
		eachField(message, func(n uint32, _ []byte) { onlyThisField = onlyThisField && uint64(n) == number })

		if !onlyThisField {
			in.fail("the value is not that of field %d", number)
		}

		check(message)
		f = FieldValue{uint32(number), string(message)}
	}

	r.inner(&in)
	return f
}

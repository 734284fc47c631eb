package crdt

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/crdt/internal/order"
	"github.com/martinelli-go/martinelli/crdt/meter"
)

// This file takes the protobuf message of a record apart into its top-level fields, and puts it together again.

// FieldValue is one top-level field of a record in a merging map.
type FieldValue struct {
	Number uint32
	// Bytes is a message that has only this field, as often as it is repeated. It is empty for the field's zero value.
	Bytes string
}

func compareNumbers(a, b FieldValue) int { return cmp.Compare(a.Number, b.Number) }

// PickFields returns the fields of a message that have the given numbers, sorted by number. A field that the message lacks
// has no bytes. That is so for all of them if the bytes are no message.
func PickFields(message []byte, numbers []uint32) []FieldValue {
	all := splitFields(message)
	picked := make([]FieldValue, len(numbers))
	for i, n := range numbers {
		picked[i].Number = n
		if at, found := slices.BinarySearchFunc(all, picked[i], compareNumbers); found {
			picked[i] = all[at]
		}
	}
	order.By(picked, compareNumbers)
	return slices.Compact(picked)
}

// JoinFields returns the message that has these fields.
func JoinFields(fields []FieldValue) (message []byte) {
	for _, f := range fields {
		message = append(message, f.Bytes...)
	}
	return message
}

// eachField calls visit with the number and the bytes of each field of a message. It says whether the bytes are a message.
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

// splitFields returns the fields of a message, sorted by number. It returns nil if the bytes are no message.
func splitFields(message []byte) (fields []FieldValue) {
	byNumber := map[uint32][]byte{}
	if !eachField(message, func(n uint32, field []byte) { byNumber[n] = append(byNumber[n], field...) }) {
		return nil
	}
	for n, b := range byNumber {
		fields = append(fields, FieldValue{n, string(b)})
	}
	order.By(fields, compareNumbers)
	return fields
}

// withoutFields returns a message without the fields that some updates replace, which are sorted by number. If there are
// updates, the other fields are sorted too. So the result does not depend on the order in which they have arrived.
func withoutFields(message []byte, updates []fieldUpdate) []byte {
	if len(updates) == 0 {
		return message
	}
	return JoinFields(slices.DeleteFunc(splitFields(message), func(f FieldValue) bool {
		_, replaced := slices.BinarySearchFunc(updates, f, func(u fieldUpdate, f FieldValue) int { return compareNumbers(u.FieldValue, f) })
		return replaced
	}))
}

// append appends f as field 6, a message MergingMap.Field.
func (f FieldValue) append(b []byte) []byte {
	return appendNested(b, 6, func(b []byte) []byte { return appendBytes(appendUint(b, 1, uint64(f.Number)), 2, []byte(f.Bytes)) })
}

// fields reads a length-delimited field that must be a message.
func (r *reader) fields() []byte {
	message := r.bytes()
	meter.Take(message, len(message), 4) // the copies that assembling a record makes
	if !eachField(message, func(uint32, []byte) {}) {
		r.fail("field %d is no message", r.num)
	}
	return message
}

// fieldValue reads what FieldValue.append has written, and calls check with the field's bytes. It refuses bytes of any other
// field, which a rule would not see.
func (r *reader) fieldValue(check func([]byte)) (f FieldValue) {
	meter.Take(r.b, 1, updateBytes)
	in := reader{message: "MergingMap.Field", b: r.bytes()}
	var number uint64
	if in.required(1, "the number") {
		number = in.uint()
	}
	if in.required(2, "the value") {
		message := in.fields()
		alone := number <= uint64(protowire.MaxValidNumber)
		eachField(message, func(n uint32, _ []byte) { alone = alone && uint64(n) == number })
		if !alone {
			in.fail("the value is not that of field %d", number)
		}
		check(message)
		f = FieldValue{uint32(number), string(message)}
	}
	r.inner(&in)
	return f
}

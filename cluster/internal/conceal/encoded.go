package conceal

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file hides parts of errors that are on their way to a session, in protobuf. A Filter (conceal.go) replaces the value of
// a panic, the addresses of silos and the values of counters in a text by an id, and logs the whole text. Its redaction does
// that for all texts of one error, under one id. Here the texts are replaced inside the encoding, because the silo may lack the
// application's types in it. The field numbers are those of format_gen.proto in the packages wire and txn.

// fields says what becomes of some fields of a message.
type fields map[protowire.Number]func([]byte) []byte

// in returns a message with those fields replaced. It copies nothing unless the message has one.
func (change fields) in(message []byte) []byte {
	var out []byte
	copied := 0
	for at := 0; at < len(message); {
		number, sort, size := protowire.ConsumeField(message[at:])
		if size < 0 {
			break // its reader says so
		}

		if f := change[number]; f != nil && sort == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message[at:])
			value, _ := protowire.ConsumeBytes(message[at+tag:])
			if shown := f(value); string(shown) != string(value) {
				out = protowire.AppendBytes(append(out, message[copied:at+tag]...), shown)
				copied = at + size
			}
		}

		at += size
	}

	if out == nil {
		return message
	}

	return append(out, message[copied:]...)
}

func asBytes(f func(string) string) func([]byte) []byte {
	return func(b []byte) []byte { return []byte(f(string(b))) }
}

// Error is Text for what wire.AppendError has made. Its types and its fate stay.
func (f *Filter) Error(encoded []byte) []byte { return f.error(encoded, false) }

// OfReadable is Error for a write to a variable that the session may read.
func (f *Filter) OfReadable(encoded []byte) []byte { return f.error(encoded, true) }

// error replaces the texts of an error, and those of the wire.CallError in it. The cause of that is an error again, so
// ofError and ofCall refer to each other.
func (f *Filter) error(encoded []byte, mayReadCounter bool) []byte {
	if f == nil || len(encoded) == 0 {
		return encoded
	}

	err := wire.DecodeError(encoded, nil)
	h := &redaction{Filter: f, whole: err.Error(), mayReadCounter: mayReadCounter}
	if call, ok := errors.AsType[*wire.CallError](err); ok && errors.Is(call.Cause, wire.ErrPanic) {
		h.panic = call.Detail
	}

	const errorText, errorEntry, errorCall, errorReason, callDetail, callCause = 1, 3, 6, 8, 4, 5
	var ofError, ofCall fields
	depth := 0
	ofError = fields{errorText: asBytes(h.text), errorReason: asBytes(h.text), errorCall: func(b []byte) []byte { return ofCall.in(b) }}
	ofError[errorEntry] = func(b []byte) []byte { return statusEntry(b, h.text) }

	ofCall = fields{callDetail: asBytes(h.text), callCause: func(b []byte) []byte {
		const deepest = 8 // more than any reader decodes
		depth++
		if depth > deepest {
			return nil
		}

		return ofError.in(b)
	}}

	return ofError.in(encoded)
}

// statusEntry replaces the message of a gRPC status, which often repeats the text of another error. It leaves the entries of
// the application's own errors as they are.
func statusEntry(entry []byte, show func(string) string) []byte {
	const entryNumber, entryPayload = 1, 2

	var first wire.Field
	if _, err := first.Read(entry, 0); err != nil {
		return entry
	}
	if number, _ := first.Raw(); first.Number != entryNumber || number != wire.StatusNumber {
		return entry
	}

	return Field(entry, entryPayload, func(status []byte) []byte { return Status(status, show) })
}

// Status replaces the message of an encoded google.rpc.Status.
func Status(status []byte, show func(string) string) []byte {
	const message = 2
	return Field(status, message, asBytes(show))
}

// Batch is Error for the result of a call that reads an iterator.
func (f *Filter) Batch(result []byte) []byte {
	const anError, detail = 3, 5
	return fields{anError: f.Error, detail: asBytes(f.Text)}.in(result)
}

// Runs is Error for the result of a call of a saga.
func (f *Filter) Runs(result []byte) []byte {
	const run, page, lastError, why, cause, problem = 1, 2, 17, 27, 28, 30
	text := asBytes(f.Text)
	record := fields{lastError: text, why: text, cause: f.Error, problem: text}.in
	return fields{run: record, page: record}.in(result)
}

// Field is Error for an error in a field of a message.
func Field(message []byte, number protowire.Number, show func(encoded []byte) []byte) []byte {
	return fields{number: show}.in(message)
}

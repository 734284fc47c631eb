package conceal

import (
	"errors"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file redacts protobuf-encoded errors before they are sent to a session. A Filter (conceal.go) replaces the value of a
// panic, the addresses of silos and the values of counters in a text by an id, and logs the full text. A redaction does that for
// all texts of one error, under one id. The texts are replaced inside the encoding, because the silo may not know the
// application's types that the error contains. The field numbers come from format_gen.proto in the packages wire and txn.

// fieldRewriters maps field numbers of a message to the functions that rewrite those fields.
type fieldRewriters map[protowire.Number]func([]byte) []byte

// rewrite returns the message with its fields rewritten. It copies the message only if a field changes.
func (rewriters fieldRewriters) rewrite(message []byte) []byte {
	var out []byte
	copied := 0
	for offset := 0; offset < len(message); {
		number, wireType, size := protowire.ConsumeField(message[offset:])
		if size < 0 {
			break // the decoder will report the malformed message
		}

		if f := rewriters[number]; f != nil && wireType == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(message[offset:])
			value, _ := protowire.ConsumeBytes(message[offset+tagSize:])
			if rewritten := f(value); string(rewritten) != string(value) {
				out = protowire.AppendBytes(append(out, message[copied:offset+tagSize]...), rewritten)
				copied = offset + size
			}
		}

		offset += size
	}

	if out == nil {
		return message
	}

	return append(out, message[copied:]...)
}

func asBytes(f func(string) string) func([]byte) []byte {
	return func(b []byte) []byte { return []byte(f(string(b))) }
}

// Error is like Text, for an error encoded by wire.AppendError. The error's types, and the outcome that it reports, are
// preserved.
func (f *Filter) Error(encoded []byte) []byte { return f.redactError(encoded, false) }

// OfReadable is like Error, for the error of a write to a variable that the session may read.
func (f *Filter) OfReadable(encoded []byte) []byte { return f.redactError(encoded, true) }

// redactError redacts the texts of an error, and of the wire.CallError in it. The cause of a CallError is another error, so
// errorFields and callFields refer to each other.
func (f *Filter) redactError(encoded []byte, mayReadCounter bool) []byte {
	if f == nil || len(encoded) == 0 {
		return encoded
	}

	err := wire.DecodeError(encoded, nil)
	r := &redaction{Filter: f, fullText: err.Error(), mayReadCounter: mayReadCounter}
	if call, ok := errors.AsType[*wire.CallError](err); ok && errors.Is(call.Cause, wire.ErrPanic) {
		r.panicValue = call.Detail
	}

	const errorText, errorEntry, errorCall, errorReason, callDetail, callCause = 1, 3, 6, 8, 4, 5
	var errorFields, callFields fieldRewriters
	depth := 0
	errorFields = fieldRewriters{
		errorText:   asBytes(r.redact),
		errorReason: asBytes(r.redact),
		errorCall:   func(b []byte) []byte { return callFields.rewrite(b) },
	}
	errorFields[errorEntry] = func(b []byte) []byte { return redactStatusEntry(b, r.redact) }

	callFields = fieldRewriters{callDetail: asBytes(r.redact), callCause: func(b []byte) []byte {
		const maxDepth = 8 // deeper than any decoder reads
		depth++
		if depth > maxDepth {
			return nil
		}

		return errorFields.rewrite(b)
	}}

	return errorFields.rewrite(encoded)
}

// redactStatusEntry redacts the message of a gRPC status, which often repeats the text of another error. entry is one item of the
// encoded error's field "entries": an error type's number, and a payload. Entries that hold the application's own errors stay
// unchanged.
func redactStatusEntry(entry []byte, redact func(string) string) []byte {
	const entryNumber, entryPayload = 1, 2

	var first wire.Field
	if _, err := first.Read(entry, 0); err != nil {
		return entry
	}
	if number, _ := first.Raw(); first.Number != entryNumber || number != wire.StatusNumber {
		return entry
	}

	return Field(entry, entryPayload, func(status []byte) []byte { return Status(status, redact) })
}

// Status applies redact to the message of an encoded google.rpc.Status.
func Status(status []byte, redact func(string) string) []byte {
	const message = 2
	return Field(status, message, asBytes(redact))
}

// Batch is like Error, for the result of a call that reads an iterator.
func (f *Filter) Batch(result []byte) []byte {
	const errorField, detailField = 3, 5
	return fieldRewriters{errorField: f.Error, detailField: asBytes(f.Text)}.rewrite(result)
}

// Runs is like Error, for the result of a call to a saga.
func (f *Filter) Runs(result []byte) []byte {
	const run, page, lastError, reason, cause, problem = 1, 2, 17, 27, 28, 30
	text := asBytes(f.Text)
	record := fieldRewriters{lastError: text, reason: text, cause: f.Error, problem: text}.rewrite
	return fieldRewriters{run: record, page: record}.rewrite(result)
}

// Field applies redact to the field of a message that has the given number.
func Field(message []byte, number protowire.Number, redact func(encoded []byte) []byte) []byte {
	return fieldRewriters{number: redact}.rewrite(message)
}

package wire

import "slices"

// The errors of a grain that implements a gRPC service keep their gRPC status. This package does not link gRPC, so package
// grpcgrain supplies the conversions. The status is sent as an entry of the ErrorTable, and builds that lack the entry skip it.

// StatusNumber is the number of the entry that holds an encoded google.rpc.Status. Protobuf reserves it, so grainc never
// assigns it.
const StatusNumber = 19000

// StatusCodec converts between errors and the encoding of google.rpc.Status.
type StatusCodec struct {
	// Encode returns the status of err, and reports whether it has one.
	Encode func(err error) ([]byte, bool)
	// Decode returns the error that consists of a status.
	Decode func(status []byte) (cause, err error)
	// Attach returns an error that wraps received, and exposes the status directly. gRPC would change the message of a status
	// that it finds only by unwrapping.
	Attach func(received error, status []byte) error
}

// WithStatus returns a copy of t with which errors also keep their gRPC status. t may be nil.
func (t *ErrorTable) WithStatus(codec StatusCodec) *ErrorTable {
	var table ErrorTable
	if t != nil {
		table = *t
	}

	entry := ErrorEntry{Number: StatusNumber, find: codec.Encode, decode: codec.Decode, attach: codec.Attach}
	table.Errors = append(slices.Clip(table.Errors), entry)
	return &table
}

// KeepsStatus reports whether t comes from [ErrorTable.WithStatus]. t may be nil.
func (t *ErrorTable) KeepsStatus() bool {
	return t != nil && len(t.Errors) > 0 && t.Errors[len(t.Errors)-1].Number == StatusNumber
}

// StatusOf returns the encoded gRPC status of err. It returns nil if err has none, or if t keeps none.
func (t *ErrorTable) StatusOf(err error) []byte {
	if !t.KeepsStatus() {
		return nil
	}

	status, _ := t.Errors[len(t.Errors)-1].find(err)
	return status
}

// attachStatus attaches to a received error the status that its encoding contains, if there is one.
func (t *ErrorTable) attachStatus(received error, encoded []byte) error {
	if !t.KeepsStatus() {
		return received
	}

	var status []byte
	eachRawField(encoded, func(f Field, _ []byte) {
		if f.Number != errEntry {
			return
		}

		entry, err := DecodeMessage(f, decodeNumbered)
		if err == nil && entry.number == StatusNumber {
			status = entry.payload
		}
	})
	if status == nil {
		return received
	}
	return t.Errors[len(t.Errors)-1].attach(received, status)
}

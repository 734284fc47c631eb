package grpcgrain

import (
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A status must fit into an encoded error, and into the trailers of HTTP/2. Otherwise it would lose its code too.
const (
	maxMessageBytes = 4 << 10
	maxStatusBytes  = 32 << 10
)

// ErrorTable is for generated code. It returns a copy of base, which may be nil, that makes errors keep their gRPC status.
func ErrorTable(base *wire.ErrorTable) *wire.ErrorTable {
	return base.WithStatus(wire.StatusCodec{Encode: encodeStatus, Decode: decodeStatus, Attach: attachStatus})
}

// statusError is what status.FromError looks for.
type statusError interface {
	error
	GRPCStatus() *status.Status
}

// encodeStatus returns the status that a gRPC server would send for err.
func encodeStatus(err error) ([]byte, bool) {
	inner, ok := errors.AsType[statusError](err)
	if !ok || inner.GRPCStatus().Code() == codes.OK {
		return nil, false
	}

	// gRPC uses the whole text of a wrapped error as the message. The errors in which the framework wraps it add no text, so they
	// leave the message unchanged.
	message := inner.GRPCStatus().Proto()
	if text := err.Error(); text != inner.Error() {
		message.Message = text
	}
	message.Message = wire.Cut(strings.ToValidUTF8(message.Message, "\uFFFD"), maxMessageBytes)

	encoded, marshalErr := proto.Marshal(message)
	if marshalErr != nil || len(encoded) > maxStatusBytes {
		message.Details = nil
		encoded, marshalErr = proto.Marshal(message)
	}
	return encoded, marshalErr == nil
}

func decodeStatus(encoded []byte) (cause, err error) {
	message := status.New(codes.OK, "").Proto()
	if err := proto.Unmarshal(encoded, message); err != nil {
		return nil, err
	}

	return status.ErrorProto(message), nil
}

func attachStatus(received error, encoded []byte) error {
	cause, _ := decodeStatus(encoded) // An invalid status has no cause.
	if cause == nil {
		return received
	}

	return &receivedStatus{received, status.Convert(cause)}
}

// receivedStatus is an error from another node, with the status that it had there.
type receivedStatus struct {
	error
	status *status.Status
}

func (e *receivedStatus) Unwrap() error { return e.error }

// GRPCStatus is called by status.FromError.
func (e *receivedStatus) GRPCStatus() *status.Status { return e.status }

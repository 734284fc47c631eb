package grpcgrain

import (
	"context"
	"io"
	"iter"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Sender is the part of grpc.ServerStreamingServer that determines the type of its messages.
type Sender[Response any] interface {
	Send(*Response) error
}

// Stream calls a server-streaming method, and yields what it sends. If the method fails, its error is the last element.
//
//	for entry, err := range grpcgrain.Stream(ctx, GetWallet(c, "ada").History, &pb.HistoryRequest{}) {
//
// Each range over the result calls the method again.
func Stream[Request, Response any, S Sender[Response]](
	ctx context.Context, method func(Request, S) error, request Request,
) iter.Seq2[*Response, error] {
	return func(yield func(*Response, error) bool) {
		out := &serverStream[Response]{ctx: ctx, yield: yield}
		err := method(request, any(out).(S))

		stopped := out.closed
		out.closed = true
		if err != nil && !stopped {
			yield(nil, err)
		}
	}
}

// Forward is for generated code. It sends the elements of an iterator, until the first error.
func Forward[Response any](elements iter.Seq2[*Response, error], sender Sender[Response]) error {
	for element, err := range elements {
		if err != nil {
			return err
		}

		if err := sender.Send(element); err != nil {
			return err
		}
	}
	return nil
}

// serverStream is a grpc.ServerStreamingServer that passes its messages to the yield function of an iterator.
type serverStream[Response any] struct {
	ctx    context.Context
	yield  func(*Response, error) bool
	closed bool // yield must not be called again
}

func (s *serverStream[Response]) Context() context.Context { return s.ctx }

func (s *serverStream[Response]) Send(message *Response) error {
	if !s.closed {
		s.closed = !s.yield(message, nil)
	}

	if s.closed {
		return status.Error(codes.Canceled, "the stream has ended")
	}
	return nil
}

func (s *serverStream[Response]) SendMsg(message any) error {
	response, ok := message.(*Response)
	if !ok {
		return status.Errorf(codes.Internal, "the stream takes a %T, not a %T", response, message)
	}

	return s.Send(response)
}

// RecvMsg returns io.EOF, because the method has received the only request.
func (*serverStream[Response]) RecvMsg(any) error { return io.EOF }

func (*serverStream[Response]) SetHeader(header metadata.MD) error  { return refuseMetadata(header) }
func (*serverStream[Response]) SendHeader(header metadata.MD) error { return refuseMetadata(header) }
func (*serverStream[Response]) SetTrailer(metadata.MD)              {}

func refuseMetadata(header metadata.MD) error {
	if len(header) == 0 {
		return nil
	}
	return status.Error(codes.Unimplemented, "a grain cannot send gRPC metadata. Put the values into a message")
}

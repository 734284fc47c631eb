// Package grpcgrain lets the server interface of a gRPC service be the interface of a grain.
//
// Embed the interface that protoc-gen-go-grpc has generated. The implementation embeds the Unimplemented struct, as any gRPC
// server does:
//
//	type Wallet interface {
//		grains.Keyed[string]
//		pb.WalletServer
//	}
//
//	type wallet struct {
//		grains.Implements[Wallet]
//		pb.UnimplementedWalletServer
//	}
//
// The generated code then imports this package. Applications need only [Stream]. Package cluster/grpcapi serves the grain to
// gRPC clients, and samples/wallet is a whole program.
//
// To give a method a directive such as //grain:readonly, repeat its declaration in the grain's interface.
//
// # Streams
//
// A server-streaming method runs as an iterator does, and Send is its yield. So other calls of the grain may run during Send, and
// Send fails inside a transaction. Call it only from the method's goroutine. When the caller has disconnected or stopped reading,
// Send returns an error, and the method must return.
//
// grainc refuses client-streaming and bidirectional methods. For a service that has one, declare the other methods in the
// grain's interface, and write //grain:grpc above it. Such an interface may also declare a stream as an iterator:
//
//	History(ctx context.Context, request *pb.HistoryRequest) iter.Seq2[*pb.Entry, error]
//
// # Errors
//
// If an interface embeds a service or has //grain:grpc, the errors of its methods keep their gRPC status on every silo and
// client: status.FromError returns the same code, message and details as inside the method. A grain that passes such an error
// on needs the directive too. So does a service that has only unary methods and was generated with
// require_unimplemented_servers=false, because it looks like any other interface. Sagas store only the text.
//
// A message is truncated to 4 KiB. A status of more than 32 KiB loses its details. For untrusted callers, the message is redacted
// like the text of any error, and the details are not. During an upgrade, a silo of a release without this package does not
// redact the message either.
//
// A failure of the call itself, such as grains.ErrUnknown, has no status. Return it as it is, or wrapped with %w, so that
// gRPC clients learn whether the call may have run.
//
// # Metadata
//
// A method neither receives nor sends gRPC metadata. grains.OriginOf identifies the caller. Put a request id or a tenant into the
// request. SetHeader and SendHeader return an error unless their metadata is empty, and SetTrailer does nothing.
package grpcgrain

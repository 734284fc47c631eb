package grpcapi

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file converts between the messages of the application's own services and the encoding of grains, which wraps such a
// message as field 1.

// customMethod holds the additional data of a method of a custom [Service], which methods from grainc's files do not need.
type customMethod struct {
	request     protoreflect.MessageType
	keyField    keyField // zero if the key is in the metadata
	keyMetadata string
}

// arguments returns the encoded arguments for a request, and sets the grain's key if a field has it.
//
// It encodes the message again, as the grain's own codec would. Clients write the entries of a map in any order, so a retry would
// otherwise look like a different request under the same idempotency key.
func (c *conversion) arguments(encoded []byte) ([]byte, error) {
	decodedSize := 2*len(encoded) + estimateMemory(encoded, c.custom.request.Descriptor(), maxDepth)
	if decodedSize > meter.PerByte*len(encoded)+meter.For(c.MaxMessage).Spare {
		return nil, front.Refuse(front.TooLarge, "the message takes too much memory for its size. Send fewer elements at a time")
	}
	if err := c.reserve(decodedSize); err != nil {
		return nil, err
	}

	message := c.custom.request.New()
	if err := (proto.UnmarshalOptions{RecursionLimit: maxDepth}).Unmarshal(encoded, message.Interface()); err != nil {
		return nil, err
	}

	if c.inner.KeyInBody {
		key, err := c.custom.keyField.text(message)
		if err != nil {
			return nil, err
		}
		c.inner.Key = key
	}

	canonical, err := proto.MarshalOptions{Deterministic: true}.Marshal(message.Interface())
	if err != nil {
		return nil, err
	}
	return protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), canonical), nil
}

// A decoded message takes about messageBytes, and fieldBytes for each field that it declares or element that it has.
const messageBytes, fieldBytes = 48, 16

// estimateMemory estimates the memory of a decoded message, without its strings. It leaves invalid bytes to the decoder.
func estimateMemory(encoded []byte, message protoreflect.MessageDescriptor, depth int) int {
	decodedSize := messageBytes + fieldBytes*message.Fields().Len()

	for len(encoded) > 0 && depth > 0 {
		number, wireType, size := protowire.ConsumeField(encoded)
		if size < 0 {
			break
		}

		_, _, tagSize := protowire.ConsumeTag(encoded)
		content := encoded[tagSize:size]
		if wireType == protowire.BytesType {
			content, _ = protowire.ConsumeBytes(content)
		}
		encoded = encoded[size:]

		switch field := message.Fields().ByNumber(number); {
		case field == nil: // An unknown field stays encoded.
		case field.Message() != nil:
			decodedSize += estimateMemory(content, field.Message(), depth-1)
		case field.IsList() && field.Kind() != protoreflect.StringKind && field.Kind() != protoreflect.BytesKind:
			decodedSize += 8 * len(content) // A number that is encoded in one byte may take eight in memory.
		default:
			decodedSize += fieldBytes
		}
	}
	return decodedSize
}

// unwrapResult returns the message in an encoded result. A nil message is empty, as in any gRPC server.
func unwrapResult(result []byte) ([]byte, error) { return wire.TakeBytes[[]byte](result) }

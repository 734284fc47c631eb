package grpcapi

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/crdt/meter"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Connect would decompress and decode a request outside of the principal's quota. So codec and passThrough leave the bytes as
// they arrived. When the API reads its body, convert turns them into the JSON that Silo.API accepts: it decompresses gzip, turns
// protobuf's JSON into protobuf, and protobuf into the API's JSON. Each step first counts the memory that it needs against the
// principal's Memory quota.

// request is a message as it arrived: protobuf, or protobuf's JSON.
type request struct {
	bytes  []byte
	isJSON bool
}

// response is a message in protobuf, which is the encoding of grains.
type response struct{ encoded []byte }

// codec is a connect.Codec for the messages of one method.
type codec struct {
	name string
	rpc  protoreflect.MethodDescriptor
}

func (c codec) Name() string { return c.name }

func (c codec) isJSON() bool { return c.name != "proto" }

func (c codec) Unmarshal(b []byte, dest any) error {
	*dest.(*request) = request{bytes.Clone(b), c.isJSON()}
	return nil
}

func (c codec) Marshal(v any) ([]byte, error) {
	r, ok := v.(*response)
	switch {
	case !ok: // the status of an error
		return proto.Marshal(v.(proto.Message))
	case !c.isJSON():
		return r.encoded, nil
	}

	message := dynamicpb.NewMessage(c.rpc.Output())
	if err := proto.Unmarshal(r.encoded, message); err != nil {
		return nil, err
	}

	return protojson.Marshal(message)
}

// passThrough is a connect.Decompressor that leaves a message as it is.
type passThrough struct{ io.Reader }

func (p *passThrough) Reset(r io.Reader) error {
	p.Reader = r
	return nil
}

func (*passThrough) Close() error { return nil }

const (
	// smallMessage is the size up to which receiving a message is not counted against the quota.
	smallMessage = 1 << 10
	// objectBytes and valueBytes estimate the memory that the protobuf library allocates for each object and each value of a JSON
	// text.
	objectBytes, valueBytes = 768, 256
	// maxDepth bounds the nesting of messages in JSON. The API allows 100 levels, and a map needs three messages per level.
	maxDepth = 400
)

// conversion turns one message into JSON. The field total is the memory that its steps have counted so far.
type conversion struct {
	*exchange
	total int
}

func (c *conversion) reserve(bytes int) error {
	c.total += bytes
	if c.total <= meter.Free {
		return nil
	}
	return c.inner.Reserve(c.total)
}

// convert returns the body for the API.
func (x *exchange) convert(in *request) (_ []byte, err error) {
	// The total begins with the memory that meteredBody (exchange.go) has counted while Connect received the message.
	c := &conversion{x, messageCopies * len(in.bytes)}
	message := in.bytes
	if bytes.HasPrefix(message, []byte("\x1f\x8b")) { // The gzip magic number. Neither protobuf nor JSON begins with these bytes.
		message, err = c.inflate(message)
	}
	if err == nil && in.isJSON {
		message, err = c.fromJSON(message)
	}
	if err == nil && x.custom != nil {
		message, err = c.arguments(message)
	}

	if err != nil {
		return nil, err
	}

	// The size of the JSON is not known in advance. So reserve a buffer, try to convert, and reserve eight times as much if the
	// result does not fit.
	maxBytes := min(x.MaxMessage, x.inner.MaxBody)
	for capacity := min(maxBytes, 4*len(message)+smallMessage); ; capacity = min(maxBytes, 8*capacity) { // Two bytes may stand for a large struct.
		if err := c.reserve(2 * capacity); err != nil {
			return nil, err
		}

		json, err := x.Args.ToJSONUpTo(nil, message, capacity)
		if !errors.Is(err, wire.ErrTooLarge) {
			return json, err
		} else if capacity == maxBytes {
			return nil, tooLarge(maxBytes)
		}
	}
}

func tooLarge(maxBytes int) error {
	return front.Refuse(front.TooLarge,
		"a request has at most %d bytes, also unpacked and as JSON. Send less at a time, or raise Config.MaxMessage and APIConfig.MaxBody", maxBytes)
}

// inflate decompresses a message twice. The first pass only measures its size, and stops at the limit.
func (c *conversion) inflate(compressed []byte) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}

	size, err := io.Copy(io.Discard, io.LimitReader(z, int64(c.MaxMessage)+1))
	if size > int64(c.MaxMessage) {
		return nil, tooLarge(c.MaxMessage)
	}

	if err == nil {
		err = cmp.Or(c.reserve(int(size)), z.Reset(bytes.NewReader(compressed)))
	}

	if err != nil {
		return nil, err
	}

	message := make([]byte, size)
	_, err = io.ReadFull(z, message)
	return message, err
}

func (c *conversion) fromJSON(json []byte) ([]byte, error) {
	objects, values := front.Count(json)
	decodedSize := 2*len(json) + objects*objectBytes + values*valueBytes

	// This is the silo's limit for what any request may decode to.
	if decodedSize > meter.PerByte*len(json)+meter.For(c.MaxMessage).Spare {
		return nil, front.Refuse(front.TooLarge, "the message takes too much memory for its size. Send fewer elements at a time, or protobuf in place of JSON")
	}
	if err := c.reserve(decodedSize); err != nil {
		return nil, err
	}

	message := dynamicpb.NewMessage(c.rpc.Input())
	if err := (protojson.UnmarshalOptions{RecursionLimit: maxDepth}).Unmarshal(bytes.TrimPrefix(json, []byte("\ufeff")), message); err != nil {
		return nil, err
	}

	return proto.Marshal(message)
}

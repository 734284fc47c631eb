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

// Connect would unpack and decode a request outside of the principal's quota. So codec and passThrough leave the bytes as
// they came. convert then turns them into the JSON that Silo.API takes, when the API reads its body: it unpacks gzip, turns
// protobuf's JSON into protobuf, and protobuf into the API's JSON. Each step counts its memory first.

// request is a message as it came: protobuf, or protobuf's JSON.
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

func (c codec) Unmarshal(b []byte, to any) error {
	*to.(*request) = request{bytes.Clone(b), c.isJSON()}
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
	// objectBytes and valueBytes are about what protobuf's library takes for each object and each value of a JSON text.
	objectBytes, valueBytes = 768, 256
	// maxDepth bounds the nesting of messages in JSON. The API allows 100 levels, and a map takes three messages for one.
	maxDepth = 400
)

// conversion turns one message into JSON. Total is the memory that its steps have counted so far.
type conversion struct {
	*exchange
	total int
}

func (c *conversion) take(bytes int) error {
	c.total += bytes
	if c.total <= meter.Free {
		return nil
	}
	return c.inner.Reserve(c.total)
}

// convert returns the body for the API.
func (x *exchange) convert(in *request) (_ []byte, err error) {
	// The total begins with what metered (exchange.go) has counted while Connect received the message.
	c := &conversion{x, copies * len(in.bytes)}
	message := in.bytes
	if bytes.HasPrefix(message, []byte("\x1f\x8b")) { // Neither protobuf nor JSON begins so.
		message, err = c.inflate(message)
	}
	if err == nil && in.isJSON {
		message, err = c.fromJSON(message)
	}
	if err == nil && x.own != nil {
		message, err = c.arguments(message)
	}

	if err != nil {
		return nil, err
	}

	// The size of the JSON is not known in advance. So count some room, try, and take eight times as much if it does not fit.
	most := min(x.MaxMessage, x.inner.MaxBody)
	for room := min(most, 4*len(message)+smallMessage); ; room = min(most, 8*room) { // Two bytes may stand for a large struct.
		if err := c.take(2 * room); err != nil {
			return nil, err
		}

		json, err := x.Args.ToJSONUpTo(nil, message, room)
		if !errors.Is(err, wire.ErrTooLarge) {
			return json, err
		} else if room == most {
			return nil, tooLarge(most)
		}
	}
}

func tooLarge(most int) error {
	return front.Refuse(front.TooLarge,
		"a request has at most %d bytes, also unpacked and as JSON. Send less at a time, or raise Config.MaxMessage and APIConfig.MaxBody", most)
}

// inflate unpacks a message twice: first to learn its size, and no further than the limit.
func (c *conversion) inflate(packed []byte) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}

	size, err := io.Copy(io.Discard, io.LimitReader(z, int64(c.MaxMessage)+1))
	if size > int64(c.MaxMessage) {
		return nil, tooLarge(c.MaxMessage)
	}

	if err == nil {
		err = cmp.Or(c.take(int(size)), z.Reset(bytes.NewReader(packed)))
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
	weight := 2*len(json) + objects*objectBytes + values*valueBytes

	// This is the silo's limit for what any request may decode to.
	if weight > meter.PerByte*len(json)+meter.For(c.MaxMessage).Spare {
		return nil, front.Refuse(front.TooLarge, "the message takes too much memory for its size. Send fewer elements at a time, or protobuf in place of JSON")
	}
	if err := c.take(weight); err != nil {
		return nil, err
	}

	message := dynamicpb.NewMessage(c.rpc.Input())
	if err := (protojson.UnmarshalOptions{RecursionLimit: maxDepth}).Unmarshal(bytes.TrimPrefix(json, []byte("\ufeff")), message); err != nil {
		return nil, err
	}

	return proto.Marshal(message)
}

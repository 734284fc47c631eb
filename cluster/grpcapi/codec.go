package grpcapi

import (
	"bytes"
	"errors"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/martinelli-go/martinelli/grains/wire"
)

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

// arguments is the body for the API. It is converted at the first Read, so nothing is decoded for a caller who is refused.
type arguments struct {
	of      *method
	request *request
	json    *bytes.Reader
}

func (a *arguments) Read(b []byte) (int, error) {
	if a.json == nil {
		json, err := a.convert()
		if errors.Is(err, wire.ErrTooLarge) {
			return 0, &http.MaxBytesError{Limit: int64(a.of.MaxMessage)}
		} else if err != nil {
			return 0, err
		}
		a.json = bytes.NewReader(json)
	}
	return a.json.Read(b)
}

// maxDepth bounds the nesting of messages in JSON. The API allows 100 levels, and a map takes three messages for one.
const maxDepth = 400

func (a *arguments) convert() (_ []byte, err error) {
	encoded := a.request.bytes
	if a.request.isJSON {
		message := dynamicpb.NewMessage(a.of.rpc.Input())
		if err := (protojson.UnmarshalOptions{RecursionLimit: maxDepth}).Unmarshal(bytes.TrimPrefix(encoded, []byte("\ufeff")), message); err != nil {
			return nil, err
		}
		if encoded, err = proto.Marshal(message); err != nil {
			return nil, err
		}
	}
	return a.of.Args.ToJSONUpTo(nil, encoded, a.of.MaxMessage)
}

// Package messagejson, which is internal, converts protobuf messages to their standard JSON and back.
// Only the generated code of a package with //grain:protojson imports it. It is an engine, and not for applications: see docs/stability.md.
package messagejson

import (
	"bytes"
	"encoding/json"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// maxDepth bounds the nesting of messages, as in generated decoders.
const maxDepth = 1000

// Of returns the converter for the type of a message, which may be a nil pointer.
func Of(message proto.Message) wire.MessageJSON { return converter{message} }

type converter struct{ sample proto.Message }

// AppendJSON implements wire.MessageJSON.
func (c converter) AppendJSON(b, encoded []byte) ([]byte, error) {
	message := c.sample.ProtoReflect().New().Interface()
	if err := (proto.UnmarshalOptions{AllowPartial: true, RecursionLimit: maxDepth}).Unmarshal(encoded, message); err != nil {
		return nil, err
	}

	text, err := protojson.MarshalOptions{AllowPartial: true}.Marshal(message)
	if err != nil {
		return nil, err
	}

	// protojson varies its white space between builds.
	out := bytes.NewBuffer(b)
	err = json.Compact(out, text)
	return out.Bytes(), err
}

// Encode implements wire.MessageJSON. It writes the same bytes as generated encoders.
func (c converter) Encode(text []byte) ([]byte, error) {
	message := c.sample.ProtoReflect().New().Interface()
	if err := (protojson.UnmarshalOptions{AllowPartial: true, RecursionLimit: maxDepth}).Unmarshal(text, message); err != nil {
		return nil, err
	}

	return proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(message)
}

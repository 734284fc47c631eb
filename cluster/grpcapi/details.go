package grpcapi

import (
	"encoding/json"
	"errors"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/martinelli-go/martinelli/grains/wire"
)

const detailsPath = "google/rpc/error_details.proto"

// detailsFile declares the standard details that the API's errors carry, so that this module does not require their Go package.
var detailsFile = sync.OnceValues(func() (protoreflect.FileDescriptor, error) {
	return compile(detailsPath, `
		syntax = "proto3";
		package google.rpc;
		import "google/protobuf/duration.proto";
		message ErrorInfo { string reason = 1; string domain = 2; map<string, string> metadata = 3; }
		message RetryInfo { google.protobuf.Duration retry_delay = 1; }`)
})

// registerDetails lets reflection describe the standard details: all of them if the program links their package.
func (s *server) registerDetails() error {
	file, err := protoregistry.GlobalFiles.FindFileByPath(detailsPath)
	if err != nil {
		file, err = detailsFile()
	}
	if err != nil {
		return err
	}

	return s.registerOnce(file)
}

// statusError returns the error of an encoded google.rpc.Status, or nil if that is invalid.
func statusError(status []byte) error {
	const codeField, messageField, detailsField = 1, 2, 3

	var code connect.Code
	var message string
	var details []*connect.ErrorDetail
	err := wire.EachField(status, func(f wire.Field) error {
		number, content := f.Raw()
		switch f.Number {
		case codeField:
			code = connect.Code(number)
		case messageField:
			message = string(content)
		case detailsField:
			packed := &anypb.Any{}
			if err := proto.Unmarshal(content, packed); err != nil {
				return err
			}

			detail, err := connect.NewErrorDetail(packed)
			details = append(details, detail)
			return err
		}
		return nil
	})
	if err != nil || code == 0 {
		return nil
	}

	failure := connect.NewError(code, errors.New(message))
	for _, detail := range details {
		failure.AddDetail(detail)
	}
	return failure
}

// newDetail returns a message of detailsFile. The fields are as in protobuf's JSON.
func newDetail(name protoreflect.Name, fields map[string]any) (*connect.ErrorDetail, error) {
	file, err := detailsFile()
	if err != nil {
		return nil, err
	}

	text, err := json.Marshal(fields)
	if err != nil {
		return nil, err
	}

	message := dynamicpb.NewMessage(file.Messages().ByName(name))
	if err := protojson.Unmarshal(text, message); err != nil {
		return nil, err
	}

	return connect.NewErrorDetail(message)
}

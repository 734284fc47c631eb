package grpcapi

import (
	"encoding/json"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// detailsFile declares the standard details that errors have. Their Go package is in two modules, and Pebble requires the
// older. So an import of it would be ambiguous in a program with a silo.
var detailsFile = sync.OnceValues(func() (protoreflect.FileDescriptor, error) {
	return compile("google/rpc/error_details.proto", `
		syntax = "proto3";
		package google.rpc;
		import "google/protobuf/duration.proto";
		message ErrorInfo { string reason = 1; string domain = 2; map<string, string> metadata = 3; }
		message RetryInfo { google.protobuf.Duration retry_delay = 1; }`)
})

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

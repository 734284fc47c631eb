package grpcapi

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// This file serves the application's own gRPC services. Their descriptors come from the generated Go packages that the program
// links. Each rpc is matched with the grain's method of the same name, and gets the same handler as a method of grainc's files.
// The difference is in the messages: the request is the method's only argument, and the response is its result (message.go).

// Service serves a service of your own .proto file with a kind of grain. The grain's interface embeds the service's generated
// server interface, or has //grain:grpc: see package grains/grpcgrain.
type Service struct {
	// Name is the full name of the service, such as "pay.v1.Wallet".
	Name string
	// Kind is the kind of the grains, such as "wallet.Wallet". APIConfig.Serve must include it.
	Kind string
	// KeyFields are the fields that may hold the grain's key, by their names in the .proto file: "wallet_id", or "wallet.id" inside
	// a message. A method uses the first one that its request declares, and a call that leaves it empty or 0 is refused. The field
	// is a string, an integer, or the 16 bytes of a [16]byte key.
	KeyFields []string
	// KeyMetadata is the metadata entry with the key, for the methods without such a field. Default "grain-key". With the
	// suffix -bin, the entry may hold any bytes.
	KeyMetadata string

	_ struct{} // Forces keyed fields in literals, because more fields may be added.
}

func (s *server) addCustomService(service Service) error {
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service.Name))
	descriptor, ok := found.(protoreflect.ServiceDescriptor)
	if !ok {
		return errors.New("the program has no such service. Give its full name, such as pay.v1.Wallet, and import its generated package")
	}
	if slices.Contains(s.services, service.Name) {
		return errors.New("the service is listed twice")
	}

	index := slices.IndexFunc(s.Grains, func(k grains.Kind) bool { return k.Name() == service.Kind && k.Grain() != nil })
	kind := s.table.Kind(service.Kind)
	if index < 0 || kind == nil {
		return fmt.Errorf("there is no kind %q in Config.Grains. Copy it from a line \"kind\" of grain_gen.lock, and add the Grains() of its package",
			service.Kind)
	}

	methods, err := s.addCustomMethods(service, descriptor, kind, s.Grains[index].Grain())
	if err != nil {
		return err
	}
	if len(methods) == 0 {
		return fmt.Errorf("%s has none of its methods", service.Kind)
	}

	// A misspelled field would silently make the key come from the metadata.
	for _, name := range service.KeyFields {
		if !slices.ContainsFunc(methods, func(m *method) bool { return m.custom.keyField.name == name }) {
			return fmt.Errorf("no method takes its key from the field %q. Check the name in the .proto file", name)
		}
	}

	s.services = append(s.services, service.Name)
	return s.registerOnce(descriptor.ParentFile())
}

// addCustomMethods registers a handler for each rpc of a service, and returns the methods that the grain serves.
func (s *server) addCustomMethods(service Service, descriptor protoreflect.ServiceDescriptor, kind *transcode.Kind, grain *wire.GrainKind) ([]*method, error) {
	var served []*method
	for n := range descriptor.Methods().Len() {
		rpc := descriptor.Methods().Get(n)
		target := kind.Method(string(rpc.Name()))

		switch {
		case rpc.IsStreamingClient():
			s.addUnimplemented(rpc, "takes a stream from the client, but a grain has only unary and server-streaming methods")
		case target == nil:
			s.addUnimplemented(rpc, "is not a method of "+kind.Name)
		default:
			custom, err := newCustomMethod(service, rpc, target, grain.Method(target.Number))
			if err != nil {
				return nil, fmt.Errorf("method %s: %w", rpc.Name(), err)
			}

			m := &method{server: s, kind: kind.Name, Method: target, rpc: rpc, custom: custom}
			s.mux.Handle(m.handler())
			served = append(served, m)
		}
	}
	return served, nil
}

// addUnimplemented makes an rpc answer UNIMPLEMENTED, with its name and the reason. The error is built as a problem, the format of
// Silo.API, whose Fate states that the method has not run.
func (s *server) addUnimplemented(rpc protoreflect.MethodDescriptor, reason string) {
	refusal := problem{Status: http.StatusNotImplemented, Name: "Unsupported", Fate: front.NotRun, Detail: fmt.Sprint(rpc.FullName(), " ", reason)}

	s.mux.HandleFunc(pathOf(rpc), func(w http.ResponseWriter, r *http.Request) {
		_ = connect.NewErrorWriter().Write(w, r, refusal.asError()) // A write error cannot be reported to the client.
	})
}

// newCustomMethod checks that a grain's method takes and returns the messages of an rpc.
func newCustomMethod(service Service, rpc protoreflect.MethodDescriptor, target *transcode.Method, handler wire.Handler) (*customMethod, error) {
	if handler == nil || !handler.ErrorTable().KeepsStatus() {
		return nil, errors.New("its errors would lose their gRPC status. Write //grain:grpc above the grain's interface, and run go generate")
	}

	resultCodec := "Result"
	if target.Stream {
		resultCodec = "Element"
	}
	request := messageOf(handler, "Args")
	response := messageOf(handler, resultCodec)

	if request == nil || request.Descriptor().FullName() != rpc.Input().FullName() {
		return nil, fmt.Errorf("the grain's method must take one argument, a %s", rpc.Input().FullName())
	}
	if target.Stream != rpc.IsStreamingServer() {
		return nil, errors.New("either the rpc or the grain's method returns a stream, and the other does not")
	}

	returnsNothing := target.Result.Class == transcode.Nothing && rpc.Output().FullName() == "google.protobuf.Empty"
	if !returnsNothing && (response == nil || response.Descriptor().FullName() != rpc.Output().FullName()) {
		return nil, fmt.Errorf("the grain's method must return a %s", rpc.Output().FullName())
	}

	key, err := findKeyField(request.Descriptor(), service.KeyFields)
	return &customMethod{request: request, keyField: key, keyMetadata: cmp.Or(service.KeyMetadata, defaultKeyMetadata)}, err
}

// messageOf returns the type of message that a codec of a wire.Method or a wire.StreamMethod decodes, or nil if the codec decodes
// a type that is not a protobuf message.
func messageOf(handler wire.Handler, codec string) protoreflect.MessageType {
	decode := reflect.ValueOf(handler).Elem().FieldByName(codec).FieldByName("Decode")

	message, ok := reflect.Zero(decode.Type().Out(0)).Interface().(protoreflect.ProtoMessage)
	if !ok {
		return nil
	}
	return message.ProtoReflect().Type()
}

package grpcapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"

	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"
	"github.com/bufbuild/protocompile"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// New compiles the texts of the .proto files at run time, so no generated protobuf code is needed. The comments that grainc
// writes into a file state which kind of grain a service stands for, and which number a method has. Each method gets a handler
// (method.go).

// Config determines what a handler serves. Grains is required, and so is Protos unless the handler has a [Service].
type Config struct {
	// Grains are the same kinds as in the silo's Config.
	Grains []grains.Kind
	// Protos are the texts of the files that grainc -proto has written, one for each package.
	Protos []string
	// Reflection lets tools such as grpcurl ask for these files. Anybody may ask, even about methods that are not served.
	Reflection bool
	// MaxMessage bounds a request, and its form in JSON, in bytes. Default 4 MiB. APIConfig.MaxBody applies too.
	MaxMessage int
}

// New returns a handler for the paths /package.Service/Method. api is the handler that Silo.API returned, without http.StripPrefix.
// gRPC requires a server with HTTP/2.
func New(api http.Handler, c Config) (http.Handler, error) { return NewWithServices(api, c) }

// NewWithServices is [New], and also serves services of your own .proto files. It fails if a method of a grain has different
// messages than the rpc of the same name. An rpc that the grain lacks, or that takes a stream, returns UNIMPLEMENTED.
func NewWithServices(api http.Handler, c Config, services ...Service) (http.Handler, error) {
	if api == nil || len(c.Protos)+len(services) == 0 || c.MaxMessage < 0 {
		return nil, errors.New("grpcapi: give the handler of Silo.API, Config.Protos or a Service, and a MaxMessage that is not negative")
	}

	c.MaxMessage = cmp.Or(c.MaxMessage, 4<<20)
	s := &server{Config: c, api: api, table: transcode.Base64Of(c.Grains)}
	for n, text := range c.Protos {
		if err := s.addFile(text); err != nil {
			return nil, fmt.Errorf("grpcapi: Protos[%d]: %w", n, err)
		}
	}

	for _, service := range services {
		if err := s.addCustomService(service); err != nil {
			return nil, fmt.Errorf("grpcapi: service %s: %w", service.Name, err)
		}
	}

	s.mux.Handle(grpchealth.NewHandler(health{s}, smallRequests))
	if c.Reflection {
		if err := s.registerDetails(); err != nil {
			return nil, fmt.Errorf("grpcapi: %w", err)
		}

		services := grpcreflect.NamerFunc(func() []string { return s.services })
		reflector := grpcreflect.NewReflector(services, grpcreflect.WithDescriptorResolver(&s.files))
		s.mux.Handle(grpcreflect.NewHandlerV1(reflector, smallRequests))
		s.mux.Handle(grpcreflect.NewHandlerV1Alpha(reflector, smallRequests))
	}

	return &s.mux, nil
}

type server struct {
	Config
	api      http.Handler
	table    *transcode.Table
	mux      http.ServeMux
	files    protoregistry.Files
	services []string
}

// These patterns match what grainc writes at the top of a file, above a service, and above a method.
var (
	packageLine    = regexp.MustCompile(`(?m)^package (\w+);`)
	serviceComment = regexp.MustCompile(`(?s)is the kind "([^"]+)".*fingerprint (0x[0-9a-f]+)`)
	methodComment  = regexp.MustCompile(`Method (\d+)`)
)

var errForeignFile = errors.New("this is not what grainc -proto writes. Give the text of its file, unchanged")

func commentOf(d protoreflect.Descriptor) string {
	return d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments
}

func compile(name, text string) (protoreflect.FileDescriptor, error) {
	source := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(map[string]string{name: text})}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(source), SourceInfoMode: protocompile.SourceInfoStandard}
	files, err := compiler.Compile(context.Background(), name)
	if err != nil {
		return nil, err
	}

	return files[0], nil
}

func (s *server) addFile(text string) error {
	pkg := packageLine.FindStringSubmatch(text)
	if pkg == nil {
		return errForeignFile
	}

	name := pkg[1] + ".proto"
	file, err := compile(name, text)
	if err != nil {
		return err
	}
	if err := s.register(file); err != nil {
		return err
	}

	before, services := len(s.services), file.Services()
	for n := range services.Len() {
		if err := s.addService(services.Get(n)); err != nil {
			return err
		}
	}

	if len(s.services) == before {
		return fmt.Errorf("no grain of %s is in Config.Grains. Add the Grains() of its package", name)
	}

	return nil
}

// register adds a file, and the files that it imports.
func (s *server) register(file protoreflect.FileDescriptor) error {
	for n := range file.Imports().Len() {
		if err := s.registerOnce(file.Imports().Get(n).FileDescriptor); err != nil {
			return err
		}
	}

	return s.files.RegisterFile(file)
}

// registerOnce is register for a file that may already be registered, or that the program does not link.
func (s *server) registerOnce(file protoreflect.FileDescriptor) error {
	if _, err := s.files.FindFileByPath(file.Path()); err == nil || file.IsPlaceholder() {
		return nil
	}
	return s.register(file)
}

func (s *server) addService(service protoreflect.ServiceDescriptor) error {
	match := serviceComment.FindStringSubmatch(commentOf(service))
	if match == nil {
		return errForeignFile
	}

	index := slices.IndexFunc(s.Grains, func(k grains.Kind) bool { return k.Name() == match[1] && k.Grain() != nil })
	if index < 0 || service.Methods().Len() == 0 {
		return nil
	}

	kind := s.table.Kind(match[1])
	generated := s.Grains[index].Grain().Of
	if fingerprint, _ := strconv.ParseUint(match[2], 0, 64); kind == nil || generated == nil || generated.Fingerprint != fingerprint {
		return fmt.Errorf("the file and the generated code describe different versions of %s. Run go generate", match[1])
	}

	s.services = append(s.services, string(service.FullName()))
	handlers := map[*transcode.Method]http.Handler{}
	for n := range service.Methods().Len() {
		rpc := service.Methods().Get(n)
		number := methodComment.FindStringSubmatch(commentOf(rpc))
		index := slices.IndexFunc(kind.Methods, func(m *transcode.Method) bool { return number != nil && fmt.Sprint(m.Number) == number[1] })
		if index < 0 {
			return errForeignFile
		}

		path, handler := s.newMethod(kind.Name, kind.Methods[index], rpc).handler()
		s.mux.Handle(path, handler)
		handlers[kind.Methods[index]] = handler
	}

	// A client that was generated from an older file knows a renamed method by its earlier name.
	s.mux.HandleFunc(fmt.Sprintf("/%s/{method}", service.FullName()), func(w http.ResponseWriter, r *http.Request) {
		if handler := handlers[kind.Method(r.PathValue("method"))]; handler != nil {
			handler.ServeHTTP(w, r)
		} else {
			http.NotFound(w, r)
		}
	})

	return nil
}

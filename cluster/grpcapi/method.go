package grpcapi

import (
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Each method of a service has one Connect handler. It rewrites a call as POST /grains/{kind}/-/{method}?key=… for the
// handler of Silo.API ("the API"), and turns the JSON result back into protobuf. exchange.go runs the two handlers together. A
// problem is an error in the API's format, and its Fate states whether the method has run.

// method serves one method of a kind.
type method struct {
	*server
	kind string
	*transcode.Method
	rpc protoreflect.MethodDescriptor
	// lossy means that the .proto file has a field that would be lost in JSON.
	lossy  bool
	custom *customMethod // nil unless the method belongs to a Service
}

func (s *server) newMethod(kind string, m *transcode.Method, rpc protoreflect.MethodDescriptor) *method {
	seen := map[*transcode.Type]bool{}
	return &method{server: s, kind: kind, Method: m, rpc: rpc, lossy: hidesFields(m.Args, seen) || hidesFields(m.Result, seen)}
}

// hidesFields reports whether a type contains a field that JSON leaves out, as Type.HidesFields does, but also works for
// recursive types.
func hidesFields(t *transcode.Type, seen map[*transcode.Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}

	seen[t] = true
	inPart := func(part *transcode.Type) bool { return hidesFields(part, seen) }
	inField := func(f transcode.Field) bool { return f.Name == transcode.Hidden || inPart(f.Type) }

	return slices.ContainsFunc(t.Fields, inField) || slices.ContainsFunc(t.Of, inPart)
}

func (s *server) limitOptions() connect.HandlerOption {
	// Connect would decompress a whole message to find its size, and would do so outside of the quota. So a request stays
	// compressed: see inflate.
	return connect.WithHandlerOptions(connect.WithReadMaxBytes(s.MaxMessage), connect.WithCompression("gzip",
		func() connect.Decompressor { return new(passThrough) }, func() connect.Compressor { return gzip.NewWriter(io.Discard) }))
}

func pathOf(rpc protoreflect.MethodDescriptor) string {
	return fmt.Sprintf("/%s/%s", rpc.Parent().FullName(), rpc.Name())
}

func (m *method) handler() (path string, _ http.Handler) {
	path = pathOf(m.rpc)
	options := []connect.HandlerOption{m.limitOptions(), connect.WithCompressMinBytes(1 << 10)}
	for _, name := range []string{"proto", "json", "json; charset=utf-8"} {
		options = append(options, connect.WithCodec(codec{name, m.rpc}))
	}

	handler := connect.NewUnaryHandlerSimple(path, m.unary, options...)
	if m.Stream {
		handler = connect.NewServerStreamHandlerSimple(path, m.stream, options...)
	}

	return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodOptions: // The API knows which origins may call.
			m.api.ServeHTTP(w, r)
		case r.Method != http.MethodPost:
			handler.ServeHTTP(w, r) // Connect refuses the request.
		case m.lossy:
			const detail = `gRPC cannot carry a field with json:"-", and the types of this method have one. Remove the tag, or call it by the HTTP API`
			refusal := problem{Status: http.StatusNotImplemented, Name: "Unsupported", Fate: front.NotRun, Detail: detail}
			_ = connect.NewErrorWriter().Write(w, r, refusal.asError()) // A write error cannot be reported to the client.
		default:
			m.serve(handler, w, r)
		}
	})
}

func (m *method) unary(ctx context.Context, in *request) (*response, error) {
	result, err := exchangeOf(ctx).call(ctx, in, nil)
	if err != nil {
		return nil, err
	}
	if m.Result.Class == transcode.Nothing {
		return &response{}, nil
	}

	return m.response(result)
}

func (m *method) stream(ctx context.Context, in *request, out *connect.ServerStream[response]) error {
	_, err := exchangeOf(ctx).call(ctx, in, func(element []byte) error {
		r, err := m.response(element)
		if err != nil {
			return err
		}
		return out.Send(r)
	})

	return err
}

func (m *method) response(json []byte) (*response, error) {
	encoded, err := m.Result.FromJSON(nil, json, transcode.Options{MaxSize: math.MaxInt, MaxDepth: math.MaxInt})
	if err == nil && m.custom != nil {
		encoded, err = unwrapResult(encoded)
	}

	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("the method has run, but its result cannot be sent: %w", err))
	}

	return &response{encoded}, nil
}

// request builds the HTTP request for the API. It is a clone of the caller's request, because a login may depend on any part of
// that.
func (m *method) request(ctx context.Context, outer *http.Request, inner *front.Inner) *http.Request {
	var key string
	var err error
	switch {
	case m.custom == nil:
		key, err = keyOf(outer.Header, defaultKeyMetadata)
	case m.custom.keyField.path == nil:
		key, err = keyOf(outer.Header, m.custom.keyMetadata)
	default:
		inner.KeyInBody = true
	}

	if err != nil {
		inner.Refusal = front.Refuse(front.BadRequest, "%v", err)
	}

	// A ContentLength of -1 makes the API ask the rules before it reads the body. The deleted headers describe the caller's
	// protocol, and not the JSON.
	r := outer.Clone(inner.In(ctx))
	r.URL = &url.URL{Path: "/grains/" + m.kind + "/-/" + m.Name, RawQuery: "key=" + url.QueryEscape(key)}
	r.ContentLength = -1

	for _, name := range []string{"Accept", "Accept-Encoding", "Content-Encoding", "Content-Length", "Content-Type", "Last-Event-Id"} {
		r.Header.Del(name)
	}

	return r
}

package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// method serves one method of a kind.
type method struct {
	*server
	kind string
	*transcode.Method
	rpc protoreflect.MethodDescriptor
	// lossy says that the .proto file has a field that would not pass through JSON.
	lossy bool
}

func (s *server) method(kind string, m *transcode.Method, rpc protoreflect.MethodDescriptor) *method {
	seen := map[*transcode.Type]bool{}
	return &method{s, kind, m, rpc, hidesFields(m.Args, seen) || hidesFields(m.Result, seen)}
}

// hidesFields is Type.HidesFields for types that may contain themselves.
func hidesFields(t *transcode.Type, seen map[*transcode.Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}
	seen[t] = true
	inPart := func(part *transcode.Type) bool { return hidesFields(part, seen) }
	inField := func(f transcode.Field) bool { return f.Name == transcode.Hidden || inPart(f.Type) }
	return slices.ContainsFunc(t.Fields, inField) || slices.ContainsFunc(t.Of, inPart)
}

// exchange is the HTTP request under a call. Connect does not pass it on, and a login may depend on any part of it.
type exchange struct {
	w http.ResponseWriter
	r *http.Request
}

type exchangeKey struct{}

func (s *server) limit() connect.HandlerOption { return connect.WithReadMaxBytes(s.MaxMessage) }

func (m *method) handler() (path string, _ http.Handler) {
	path = fmt.Sprintf("/%s/%s", m.rpc.Parent().FullName(), m.rpc.Name())
	options := []connect.HandlerOption{m.limit(), connect.WithCompressMinBytes(1 << 10)}
	for _, name := range []string{"proto", "json", "json; charset=utf-8"} {
		options = append(options, connect.WithCodec(codec{name, m.rpc}))
	}
	handler := connect.NewUnaryHandlerSimple(path, m.unary, options...)
	if m.Stream {
		handler = connect.NewServerStreamHandlerSimple(path, m.stream, options...)
	}
	return path, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions { // The API knows which origins may call.
			m.api.ServeHTTP(w, r)
			return
		}
		handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), exchangeKey{}, exchange{w, r})))
	})
}

func (m *method) unary(ctx context.Context, in *request) (*response, error) {
	result, err := m.call(ctx, in, nil)
	if err != nil {
		return nil, err
	}
	if m.Result.Class == transcode.Nothing {
		return &response{}, nil
	}
	return m.response(result)
}

func (m *method) stream(ctx context.Context, in *request, out *connect.ServerStream[response]) error {
	_, err := m.call(ctx, in, func(element []byte) error {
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
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("the method has run, but its result cannot be sent: %w", err))
	}
	return &response{encoded}, nil
}

// call asks the API, and returns the result in JSON. An iterator's elements go to yield.
func (m *method) call(ctx context.Context, in *request, yield func([]byte) error) ([]byte, error) {
	if m.lossy {
		const detail = `gRPC cannot carry a field with json:"-", and the types of this method have one. Remove the tag, or call it by the HTTP API`
		return nil, problem{Status: http.StatusNotImplemented, Name: "Unsupported", Fate: "not-run", Detail: detail}.asError()
	}
	outer := ctx.Value(exchangeKey{}).(exchange)
	key, err := keyOf(outer.r.Header)
	if err != nil {
		return nil, problem{Status: http.StatusBadRequest, Name: "BadRequest", Fate: "not-run", Detail: err.Error()}.asError()
	}
	r := outer.r.Clone(ctx)
	r.URL = &url.URL{Path: "/grains/" + m.kind + "/-/" + m.Name, RawQuery: "key=" + url.QueryEscape(key)}
	for _, name := range []string{"Accept", "Accept-Encoding", "Content-Encoding", "Content-Length", "Content-Type", "Last-Event-Id"} {
		r.Header.Del(name)
	}
	// The length is what the quota counts.
	r.Body, r.ContentLength = io.NopCloser(&arguments{of: m, request: in}), int64(len(in.bytes))
	a := &answer{outer: outer.w, header: http.Header{}, yield: yield}
	m.api.ServeHTTP(a, r)
	return a.result(ctx)
}

func keyOf(header http.Header) (string, error) {
	plain, binary := header.Values("Grain-Key"), header.Values("Grain-Key-Bin")
	switch {
	case len(plain)+len(binary) != 1:
		return "", errors.New("name one grain: put its key into the metadata grain-key, or into grain-key-bin if it is not plain ASCII")
	case len(plain) == 1:
		return plain[0], nil
	}
	key, err := connect.DecodeBinaryHeader(binary[0])
	if err != nil {
		return "", fmt.Errorf("grain-key-bin: %w", err)
	}
	return string(key), nil
}

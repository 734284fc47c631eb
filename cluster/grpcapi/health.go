package grpcapi

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// smallRequests is for the services that need no login. They take nothing that is compressed.
var smallRequests = connect.WithHandlerOptions(connect.WithReadMaxBytes(64<<10), connect.WithCompression("gzip", nil, nil))

// health is the service grpc.health.v1. All services are serving while the silo is.
type health struct{ *server }

// Check implements grpchealth.Checker.
func (h health) Check(ctx context.Context, asked *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	if asked.Service != "" && !slices.Contains(h.services, asked.Service) {
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("there is no service %.100q", asked.Service))
	}

	r, err := http.NewRequestWithContext((&front.Inner{Probe: true}).In(ctx), http.MethodGet, "/", http.NoBody)
	if err != nil {
		return nil, err
	}

	var a status
	h.api.ServeHTTP(&a, r)
	if a >= http.StatusInternalServerError { // Middleware may refuse a request without a login.
		return &grpchealth.CheckResponse{Status: grpchealth.StatusNotServing}, nil
	}

	return &grpchealth.CheckResponse{Status: grpchealth.StatusServing}, nil
}

// status is an http.ResponseWriter that keeps nothing else.
type status int

func (*status) Header() http.Header         { return http.Header{} }
func (*status) Write(b []byte) (int, error) { return len(b), nil }
func (s *status) WriteHeader(code int)      { *s = status(code) }

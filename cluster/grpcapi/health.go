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

// smallRequests holds the options for the services that need no login. They accept no compressed requests.
var smallRequests = connect.WithHandlerOptions(connect.WithReadMaxBytes(64<<10), connect.WithCompression("gzip", nil, nil))

// health is the service grpc.health.v1. All services are serving while the silo is.
type health struct{ *server }

// Check implements grpchealth.Checker.
func (h health) Check(ctx context.Context, request *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	if request.Service != "" && !slices.Contains(h.services, request.Service) {
		return nil, connect.NewError(connect.CodeNotFound, fmt.Errorf("there is no service %.100q", request.Service))
	}

	r, err := http.NewRequestWithContext((&front.Inner{Probe: true}).In(ctx), http.MethodGet, "/", http.NoBody)
	if err != nil {
		return nil, err
	}

	var recorder statusRecorder
	h.api.ServeHTTP(&recorder, r)
	if recorder >= http.StatusInternalServerError { // Middleware may refuse a request without a login.
		return &grpchealth.CheckResponse{Status: grpchealth.StatusNotServing}, nil
	}

	return &grpchealth.CheckResponse{Status: grpchealth.StatusServing}, nil
}

// statusRecorder is an http.ResponseWriter that records only the status code.
type statusRecorder int

func (*statusRecorder) Header() http.Header         { return http.Header{} }
func (*statusRecorder) Write(b []byte) (int, error) { return len(b), nil }
func (s *statusRecorder) WriteHeader(code int)      { *s = statusRecorder(code) }

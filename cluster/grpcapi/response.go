package grpcapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// The handler of Silo.API ("the API") writes its HTTP response into an apiResponse, on the goroutine that method.serve starts. A
// result is kept for Connect. The elements of an iterator arrive as server-sent events, and go to the gRPC stream one by one. A
// problem, the API's error in JSON, becomes a gRPC status with details.

// apiResponse is the http.ResponseWriter for the API. It keeps a result or a problem, and forwards events as they arrive.
type apiResponse struct {
	outer  http.ResponseWriter
	header http.Header
	yield  func(element []byte) error // nil unless the method is an iterator
	// passesStatus means that the gRPC status of the method's error is sent, if the error has one.
	passesStatus bool

	status int
	body   []byte
	ended  bool  // the iterator has no more elements
	err    error // why the iterator has ended early
}

func (a *apiResponse) Header() http.Header { return a.header }

// Unwrap lets the API set the deadlines of the connection.
func (a *apiResponse) Unwrap() http.ResponseWriter { return a.outer }

// Flush does nothing: Connect flushes each message.
func (a *apiResponse) Flush() {}

func (a *apiResponse) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
		a.forwardHeaders()
	}
}

// forwardHeaders moves the headers that the API has set so far to the real response, except those that describe the body.
func (a *apiResponse) forwardHeaders() {
	header := a.outer.Header()
	for name, values := range a.header {
		if !strings.HasPrefix(name, "Content-") {
			header[name] = append(header[name], values...)
		}
	}

	if a.header.Get("Access-Control-Allow-Origin") != "" {
		header.Add("Access-Control-Expose-Headers", "Grpc-Status, Grpc-Message, Grpc-Status-Details-Bin")
	}

	clear(a.header)
}

func (a *apiResponse) Write(b []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	a.body = append(a.body, b...)

	// For an iterator, forward each complete event. An empty line ends an event.
	for a.yield != nil && a.status == http.StatusOK && a.err == nil {
		event, rest, complete := bytes.Cut(a.body, []byte("\n\n"))
		if !complete {
			break
		}
		a.body, a.err = rest, a.handleEvent(event)
	}

	return len(b), a.err
}

// handleEvent handles one server-sent event. The API writes its name first, and its data on the last line.
func (a *apiResponse) handleEvent(event []byte) error {
	switch _, data, hasData := bytes.Cut(event, []byte("data: ")); {
	case bytes.HasPrefix(event, []byte("event: problem\n")):
		return a.errorOf(data)
	case bytes.HasPrefix(event, []byte("event: end\n")):
		a.ended = true
	case hasData:
		var update struct{ Value json.RawMessage }
		if err := json.Unmarshal(data, &update); err != nil {
			return err
		}
		return a.yield(update.Value)
	}

	return nil
}

// result returns the body or the error of the call. Call it after the API has returned.
func (a *apiResponse) result(ctx context.Context) ([]byte, error) {
	failed := a.status >= http.StatusMultipleChoices
	truncated := a.yield != nil && !a.ended
	switch {
	case (failed || truncated) && ctx.Err() != nil:
		return nil, ctx.Err()
	case failed:
		return nil, a.errorOf(a.body)
	case truncated:
		return nil, cmp.Or(a.err, errors.New("the iterator was lost before its end"))
	}

	return a.body, nil
}

// errorOf returns the error for a problem that the API has written.
func (a *apiResponse) errorOf(body []byte) error {
	var p struct{ GRPCStatus []byte }
	if a.passesStatus && json.Unmarshal(body, &p) == nil {
		if statusErr := statusError(p.GRPCStatus); statusErr != nil {
			return statusErr
		}
	}

	return errorOf(a.status, body)
}

// problem is an error of the API. Fate states whether the method has run.
type problem struct {
	Status                                int
	Name, Detail, Fate, ID, Field, Reason string
	Data                                  json.RawMessage
	Retry                                 bool
	RetryAfter                            int
}

func errorOf(status int, body []byte) error {
	p := problem{Status: status}
	if err := json.Unmarshal(body, &p); err != nil { // Middleware around the API has answered instead.
		p.Detail = http.StatusText(status)
	}
	return p.asError()
}

var codes = map[int]connect.Code{
	http.StatusBadRequest:            connect.CodeInvalidArgument,
	http.StatusUnauthorized:          connect.CodeUnauthenticated,
	http.StatusForbidden:             connect.CodePermissionDenied,
	http.StatusNotFound:              connect.CodeUnimplemented,
	http.StatusConflict:              connect.CodeFailedPrecondition,
	http.StatusGone:                  connect.CodeAborted,
	http.StatusRequestEntityTooLarge: connect.CodeResourceExhausted,
	http.StatusUnprocessableEntity:   connect.CodeFailedPrecondition,
	http.StatusTooManyRequests:       connect.CodeResourceExhausted,
	http.StatusInternalServerError:   connect.CodeInternal,
	http.StatusNotImplemented:        connect.CodeUnimplemented,
}

func (p problem) asError() error {
	code := cmp.Or(codes[p.Status], connect.CodeUnknown)
	isRefusal := code == connect.CodePermissionDenied || code == connect.CodeInvalidArgument || code == connect.CodeUnimplemented
	if isRefusal && p.Fate == front.Run { // The method returned an error that it received from another call.
		code = connect.CodeFailedPrecondition
	}
	if p.Status == http.StatusServiceUnavailable && p.Retry { // Clients and proxies retry a call after this code.
		code = connect.CodeUnavailable
	}

	metadata := map[string]string{"fate": p.Fate, "id": p.ID, "field": p.Field, "reason": p.Reason, "data": string(p.Data)}
	maps.DeleteFunc(metadata, func(_, value string) bool { return value == "" })
	failure := connect.NewError(code, errors.New(p.Detail))
	add := func(detail *connect.ErrorDetail, err error) {
		if err == nil { // Without the detail, the code and the text are still correct.
			failure.AddDetail(detail)
		}
	}

	add(newDetail("ErrorInfo", map[string]any{"domain": "martinelli", "reason": p.Name, "metadata": metadata}))
	if p.Retry {
		add(newDetail("RetryInfo", map[string]any{"retryDelay": strconv.Itoa(p.RetryAfter) + "s"}))
	}

	return failure
}

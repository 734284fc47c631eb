package grpcapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
)

// Two handlers serve one call: that of Silo.API ("the API"), and that of Connect. serve starts the API on a goroutine, with the
// exchange as its body. If the API refuses the caller, the message is never received. Otherwise the API reads its body, which
// closes bodyRequested. Connect then receives the message on the request's goroutine, and call passes it to the API and waits for
// the result.

// exchange is one call. The API runs first, on a goroutine of its own. Connect receives the message only when the API reads its
// body, and so after the login and the rules.
type exchange struct {
	*method
	inner       front.Inner
	apiResponse apiResponse
	cancel      context.CancelFunc

	bodyRequested chan struct{} // closed when the API first reads its body
	message       chan *request // capacity one
	done          chan struct{} // closed when the API has returned
	panic         any           // the value with which the API panicked, if it did

	json *bytes.Reader // the converted message; only the API's goroutine uses it
	err  error         // why the conversion failed; only the API's goroutine uses it
}

type exchangeKey struct{}

func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

func (m *method) serve(handler http.Handler, w http.ResponseWriter, r *http.Request) {
	x := &exchange{
		method: m, apiResponse: apiResponse{outer: w, header: http.Header{}},
		inner:         front.Inner{MaxBody: m.MaxMessage, Reserve: func(int) error { return nil }},
		bodyRequested: make(chan struct{}), message: make(chan *request, 1), done: make(chan struct{}),
	}

	x.apiResponse.passesStatus = m.custom != nil
	ctx, cancel := context.WithCancel(r.Context())
	inner := m.request(ctx, r, &x.inner)
	x.cancel, inner.Body = cancel, io.NopCloser(x)

	go func() {
		defer close(x.done)
		defer func() { x.panic = recover() }()
		m.api.ServeHTTP(&x.apiResponse, inner)
	}()

	defer func() {
		cancel()

		// This wakes the API if Connect has refused the request, and so has given it no message.
		close(x.message)

		// The API's panic is raised again here, where the HTTP server handles it.
		<-x.done
		if x.panic != nil {
			panic(x.panic)
		}
	}()

	select {
	case <-x.bodyRequested:
	case <-x.done:
		if _, err := x.result(ctx); err != nil {
			_ = connect.NewErrorWriter().Write(w, r, err) // A write error cannot be reported to the client.
			return
		}
	}

	outer := r.WithContext(context.WithValue(r.Context(), exchangeKey{}, x))
	outer.Body = &meteredBody{ReadCloser: r.Body, reserve: x.inner.Reserve}
	handler.ServeHTTP(w, outer)
}

// Read is called by the API for its body. The first call lets Connect receive the message, and waits for the message.
func (x *exchange) Read(b []byte) (int, error) {
	if x.json == nil && x.err == nil {
		x.apiResponse.forwardHeaders() // Connect may refuse the message, and a web page needs the CORS headers to see that refusal.
		close(x.bodyRequested)
		var json []byte
		if in := <-x.message; in == nil {
			x.err = errors.New("the message has not arrived")
		} else {
			json, x.err = x.convert(in)
			in.bytes = nil // No quota counts it from now on.
		}

		x.json = bytes.NewReader(json)
	}

	if x.err != nil {
		return 0, x.err
	}

	n, err := x.json.Read(b)
	if x.json.Len() == 0 {
		x.json.Reset(nil) // The API has its own copy.
	}

	return n, err
}

// call gives the API its body, and returns the result in JSON. An iterator's elements go to yield.
func (x *exchange) call(ctx context.Context, in *request, yield func([]byte) error) ([]byte, error) {
	defer context.AfterFunc(ctx, x.cancel)()

	x.inner.Deadline, _ = ctx.Deadline()
	x.apiResponse.yield = yield
	x.message <- in
	<-x.done

	if deadline := x.inner.Deadline; !deadline.IsZero() && !time.Now().Before(deadline) { // The API may have noticed first.
		<-ctx.Done()
	}

	return x.result(ctx)
}

func (x *exchange) result(ctx context.Context) ([]byte, error) {
	if x.panic != nil {
		return nil, connect.NewError(connect.CodeInternal, errors.New("the server has panicked"))
	}
	return x.apiResponse.result(ctx)
}

// meteredBody counts the memory of a message while Connect receives it.
type meteredBody struct {
	io.ReadCloser
	reserve func(total int) error
	bytes   int
}

// messageCopies is how many times a message is in memory: Connect's buffer doubles, and the codec keeps a copy.
const messageCopies = 3

func (m *meteredBody) Read(b []byte) (int, error) {
	n, err := m.ReadCloser.Read(b)
	m.bytes += n
	if m.bytes > smallMessage {
		if refusal := m.reserve(messageCopies * m.bytes); refusal != nil {
			p := front.Explain(refusal) // converts it to the API's error format
			return 0, errorOf(p.Status, p.Append(nil))
		}
	}

	return n, err
}

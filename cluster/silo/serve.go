package silo

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	signals "os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo/internal/bodies"
)

// HTTP says what [Serve] serves beside the silo. The zero value serves nothing.
type HTTP struct {
	// Monitor is the host:port of /healthz, /readyz, /metrics and /live/; see [Monitor]. It answers from before the silo
	// starts until it has stopped. Keep it off the internet. Default: none.
	Monitor string
	// Addr is the host:port of Routes. It answers 503 until the silo serves. Default: none.
	Addr string
	// Routes is called once, when the silo serves. It adds the application's handlers, and [Silo.Edges] for devices. Add
	// a router of your own as the handler of "/".
	Routes func(s *Silo, mux *http.ServeMux)
	// TLS makes Addr serve HTTPS. Default: HTTP, for a proxy that ends TLS. Both have HTTP/2, which gRPC requires.
	TLS *tls.Config
	// BodyTime is how long the body of a request may take, with one more second for each KiB that arrives. Negative: the handlers
	// set their own deadlines, as streams from a client need to. Default one minute.
	BodyTime time.Duration
	// StartWait is how long a request waits for a silo that is starting, before it gets 503. Set it if no other silo can take
	// the request. Default: it does not wait.
	StartWait time.Duration
}

const (
	// requestsTime is how long Serve lets requests end before it stops the silo.
	requestsTime = 5 * time.Second
	// headerTime and idleTime are how long a connection may take for a header, and between two requests. The latter is
	// longer than load balancers keep one.
	headerTime, idleTime = 10 * time.Second, 15 * time.Minute
)

// Serve is the main function of a server: it runs a silo and its HTTP servers until the process gets SIGINT or SIGTERM,
// ctx ends, or an administrator has drained the silo. Then it stops in order, and returns nil:
//
//  1. /readyz fails, and Addr takes no more connections. Requests have five seconds to end.
//  2. The silo gives its grains to the others, for up to Config.StopTimeout, and ends the sessions of devices.
//
// A second signal ends the process at once, unless the program asks for it elsewhere (package os/signal).
//
// Errors: those of [Start] and [Silo.Stop], what [Silo.Failed] yields, and those of an address that cannot be served.
func Serve(ctx context.Context, c Config, h HTTP) error {
	if (h.Addr == "") != (h.Routes == nil) || h.TLS != nil && h.Addr == "" {
		return errors.New("silo: HTTP.Addr and HTTP.Routes belong together, and HTTP.TLS requires them. Set both")
	}

	ctx, release := signals.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer release()

	context.AfterFunc(ctx, release)
	running, broken := context.WithCancelCause(ctx)
	defer broken(nil)

	c.Monitor = cmp.Or(c.Monitor, &Monitor{})
	f := &appHandler{
		log:       cmp.Or(c.Logger, slog.Default()),
		broken:    broken,
		bodyTime:  cmp.Or(h.BodyTime, time.Minute),
		startWait: h.StartWait,
		started:   make(chan struct{}),
	}

	probes := http.NewServeMux()
	probes.Handle("/", c.Monitor)
	probes.Handle("GET /readyz", state(func() error { return cmp.Or(c.Monitor.unready(), f.unready()) }))
	monitor, err := f.listen("HTTP.Monitor", h.Monitor, probes, nil)
	if err != nil {
		return err
	}
	defer monitor.Close()

	application, err := f.listen("HTTP.Addr", h.Addr, f, h.TLS)
	if err != nil {
		return err
	}
	defer application.Close()

	s, err := startServer(running, c)
	switch {
	case err == nil:
		mux := http.NewServeMux()
		if h.Routes != nil {
			h.Routes(s.Silo, mux)
		}

		f.routes.Store(mux)
		close(f.started)
		err = s.finish(running, func() { f.stop(application) })
	case errors.Is(ctx.Err(), context.Canceled):
		f.log.Info("the silo was stopped before it served", "reason", err)
		return nil
	}

	if ctx.Err() == nil {
		err = errors.Join(context.Cause(running), err)
	}

	return err
}

// appHandler is the handler of HTTP.Addr: it answers 503 until the application's routes are there. It also starts and stops
// the HTTP servers of Serve.
type appHandler struct {
	log       *slog.Logger
	bodyTime  time.Duration
	startWait time.Duration
	started   chan struct{}                 // is closed when routes is set
	broken    context.CancelCauseFunc       // is told why a server has ended
	routes    atomic.Pointer[http.ServeMux] // nil until the silo serves
	stopping  atomic.Bool
}

// ServeHTTP implements http.Handler.
func (f *appHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if f.routes.Load() == nil {
		select {
		case <-f.started:
		case <-time.After(f.startWait):
		case <-r.Context().Done():
		}
	}

	if routes := f.routes.Load(); routes != nil {
		routes.ServeHTTP(w, r)
		return
	}

	w.Header().Set("Retry-After", "1")

	// The TypeScript client knows by this text that the request has not run.
	http.Error(w, "the server is starting", http.StatusServiceUnavailable)
}

// unready says why no requests should come, although the silo serves.
func (f *appHandler) unready() error {
	switch {
	case f.stopping.Load():
		return errors.New("the server is being stopped: it waits for the requests that have begun")
	case f.routes.Load() == nil:
		return errors.New("the server is starting: HTTP.Routes has not returned")
	}

	return nil
}

// listen serves an address until the server is closed. Without an address the server does nothing.
func (f *appHandler) listen(field, addr string, h http.Handler, secure *tls.Config) (*http.Server, error) {
	server := &http.Server{
		Handler: bodies.InTime(h, f.bodyTime), Protocols: new(http.Protocols), TLSConfig: secure.Clone(), ReadHeaderTimeout: headerTime, IdleTimeout: idleTime,
		ErrorLog: slog.NewLogLogger(f.log.Handler(), slog.LevelWarn),
	}

	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(secure == nil)

	if addr == "" {
		return server, nil
	}

	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("silo: %s: %w", field, err)
	}

	// Close of the server closes the listener only after Serve has taken it. Serve asks for the base context then.
	taken := make(chan struct{})
	began := sync.OnceFunc(func() { close(taken) })
	server.BaseContext = func(net.Listener) context.Context {
		began()
		return context.Background()
	}

	go func() {
		defer began()
		defer l.Close()

		serve := server.Serve
		if secure != nil {
			serve = func(l net.Listener) error { return server.ServeTLS(l, "", "") }
		}
		if err := serve(l); !errors.Is(err, http.ErrServerClosed) {
			f.broken(fmt.Errorf("silo: %s: %w", field, err))
		}
	}()

	<-taken
	return server, nil
}

// stop lets the requests of a server end, and cuts off those that take too long.
func (f *appHandler) stop(server *http.Server) {
	f.stopping.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), requestsTime)
	defer cancel()

	if err := server.Shutdown(ctx); err != nil {
		f.log.Warn("the server stops, and cuts off requests that have not ended", "after", requestsTime, "error", err)
		_ = server.Close() // its listener is closed already
	}
}

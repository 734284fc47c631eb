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

// HTTP configures what [Serve] serves beside the silo. The zero value serves nothing.
type HTTP struct {
	// Monitor is the host:port of /healthz, /readyz, /metrics and /live/; see [Monitor]. It answers from before the silo
	// starts until it has stopped. Keep it off the internet. Default: none.
	Monitor string
	// Addr is the host:port of Routes. It answers 503 until the silo serves. Default: none.
	Addr string
	// Routes is called once, when the silo serves. It adds the application's handlers, and [Silo.Edges] for devices. Add
	// a router of your own as the handler of "/".
	Routes func(s *Silo, mux *http.ServeMux)
	// TLS makes Addr serve HTTPS. Default: HTTP, for a proxy that terminates TLS. Both support HTTP/2, which gRPC requires.
	TLS *tls.Config
	// BodyTime is how long the body of a request may take, with one more second for each KiB that arrives. If it is negative, the
	// handlers set their own deadlines, which streams from a client require. Default one minute.
	BodyTime time.Duration
	// StartWait is how long a request waits for a silo that is starting, before it gets 503. Set it if no other silo can take
	// the request. Default: it does not wait.
	StartWait time.Duration
}

const (
	// requestGraceTime is how long Serve lets requests finish before it stops the silo.
	requestGraceTime = 5 * time.Second
	// headerTimeout is how long a connection may take to send a header, and idleTimeout is how long it may be idle between two
	// requests. idleTimeout is longer than the time for which load balancers keep an idle connection.
	headerTimeout, idleTimeout = 10 * time.Second, 15 * time.Minute
)

// Serve is the main function of a server: it runs a silo and its HTTP servers until the process gets SIGINT or SIGTERM, ctx ends,
// or an administrator has drained the silo. Then it shuts down gracefully, and returns nil:
//
//  1. /readyz fails, and Addr accepts no more connections. Requests have five seconds to finish.
//  2. The silo hands its grains over to the other silos, for up to Config.StopTimeout, and ends the sessions of devices.
//
// A second signal ends the process at once, unless the program handles that signal elsewhere (package os/signal).
//
// Errors: those of [Start] and [Silo.Stop], what [Silo.Failed] yields, and those of an address that cannot be served.
func Serve(ctx context.Context, c Config, h HTTP) error {
	if (h.Addr == "") != (h.Routes == nil) || h.TLS != nil && h.Addr == "" {
		return errors.New("silo: HTTP.Addr and HTTP.Routes belong together, and HTTP.TLS requires them. Set both")
	}

	ctx, stopSignals := signals.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stopSignals()

	context.AfterFunc(ctx, stopSignals)
	runCtx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	c.Monitor = cmp.Or(c.Monitor, &Monitor{})
	handler := &appHandler{
		log:       cmp.Or(c.Logger, slog.Default()),
		fail:      fail,
		bodyTime:  cmp.Or(h.BodyTime, time.Minute),
		startWait: h.StartWait,
		started:   make(chan struct{}),
	}

	probes := http.NewServeMux()
	probes.Handle("/", c.Monitor)
	probes.Handle("GET /readyz", probeHandler(func() error { return cmp.Or(c.Monitor.unready(), handler.unready()) }))
	monitor, err := handler.listen("HTTP.Monitor", h.Monitor, probes, nil)
	if err != nil {
		return err
	}
	defer monitor.Close()

	application, err := handler.listen("HTTP.Addr", h.Addr, handler, h.TLS)
	if err != nil {
		return err
	}
	defer application.Close()

	s, err := startServer(runCtx, c)
	switch {
	case err == nil:
		mux := http.NewServeMux()
		if h.Routes != nil {
			h.Routes(s.Silo, mux)
		}

		handler.routes.Store(mux)
		close(handler.started)
		err = s.waitAndStop(runCtx, func() { handler.stop(application) })
	case errors.Is(ctx.Err(), context.Canceled):
		handler.log.Info("the silo was stopped before it served", "reason", err)
		return nil
	}

	if ctx.Err() == nil {
		err = errors.Join(context.Cause(runCtx), err)
	}

	return err
}

// appHandler is the handler of HTTP.Addr: it answers 503 until the application's routes are registered. It also starts and stops
// the HTTP servers of Serve.
type appHandler struct {
	log       *slog.Logger
	bodyTime  time.Duration
	startWait time.Duration
	started   chan struct{}                 // closed when routes is set
	fail      context.CancelCauseFunc       // called with the error with which an HTTP server has ended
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

	// The TypeScript client recognizes from this text that the request has not run.
	http.Error(w, "the server is starting", http.StatusServiceUnavailable)
}

// unready returns the reason why no requests should be sent here although the silo serves, or nil.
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
func (f *appHandler) listen(field, addr string, h http.Handler, tlsConfig *tls.Config) (*http.Server, error) {
	// bodies.InTime gives the body of each request a deadline.
	server := &http.Server{
		Handler: bodies.InTime(h, f.bodyTime), Protocols: new(http.Protocols),
		TLSConfig: tlsConfig.Clone(), ReadHeaderTimeout: headerTimeout, IdleTimeout: idleTimeout,
		ErrorLog: slog.NewLogLogger(f.log.Handler(), slog.LevelWarn),
	}

	server.Protocols.SetHTTP1(true)
	server.Protocols.SetHTTP2(true)
	server.Protocols.SetUnencryptedHTTP2(tlsConfig == nil)

	if addr == "" {
		return server, nil
	}

	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("silo: %s: %w", field, err)
	}

	// server.Close closes the listener only after server.Serve has registered it. server.Serve asks for the base context at that
	// point.
	registered := make(chan struct{})
	markRegistered := sync.OnceFunc(func() { close(registered) })
	server.BaseContext = func(net.Listener) context.Context {
		markRegistered()
		return context.Background()
	}

	go func() {
		defer markRegistered()
		defer l.Close()

		serve := server.Serve
		if tlsConfig != nil {
			serve = func(l net.Listener) error { return server.ServeTLS(l, "", "") }
		}
		if err := serve(l); !errors.Is(err, http.ErrServerClosed) {
			f.fail(fmt.Errorf("silo: %s: %w", field, err))
		}
	}()

	<-registered
	return server, nil
}

// stop lets the requests of a server finish, and aborts those that take too long.
func (f *appHandler) stop(server *http.Server) {
	f.stopping.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), requestGraceTime)
	defer cancel()

	if err := server.Shutdown(ctx); err != nil {
		f.log.Warn("the server stops, and cuts off requests that have not ended", "after", requestGraceTime, "error", err)
		_ = server.Close() // its listener is closed already
	}
}

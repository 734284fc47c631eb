package silo

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// Monitor tells an HTTP server's clients how a silo is. It is the handler of these paths, for GET and HEAD:
//
//	/healthz  200 while the silo runs; 503 when it has failed or stopped, and the process should be started again
//	/readyz   200 while the silo serves: it is an active member of its cluster, and has a lease; else 503
//	/metrics  the silo's figures and those of the Go runtime, for Prometheus
//	/live/    the dashboard, if Config.Live says so; it also takes POST
//
// The text of a 503 says why in a sentence. A start can take long, because it waits for other silos. To answer
// meanwhile, serve a zero Monitor before, and give it to the silo in Config.Monitor. A Monitor belongs to one silo. Only
// the live page has access control. The other answers name silos and kinds of grains: do not serve them on the internet.
//
// Metrics are read when Prometheus asks, and each has a help text. Those of Silo.API appear with its first request. A
// single silo reports no martinelli_replication_lag_seconds. martinelli_background_overdue_seconds also grows while a
// slow method runs.
type Monitor struct {
	silo    atomic.Pointer[Silo]
	failure atomic.Pointer[error] // of the start
	making  sync.Once
	paths   *http.ServeMux
}

// Handler returns a handler of /healthz, /readyz, /metrics and /live/ for the application's HTTP server; see [Monitor].
func (s *Silo) Handler() http.Handler {
	m := &Monitor{}
	m.silo.Store(s)
	return m
}

// serverAt returns the silo of a monitor, or nil before its start.
func serverAt(m *Monitor) *server {
	if s := m.silo.Load(); s != nil {
		return serverOf(s)
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (m *Monitor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.making.Do(func() {
		m.paths = http.NewServeMux()
		m.paths.Handle("GET /healthz", state(m.unhealthy))
		m.paths.Handle("GET /readyz", state(m.unready))
		m.paths.Handle("GET /metrics", metricsOf(m))
		m.paths.HandleFunc("GET /live", m.serveLive)
		m.paths.HandleFunc("GET /live/", m.serveLive)
		m.paths.HandleFunc("POST /live/api/", m.serveLive)
	})

	m.paths.ServeHTTP(w, r)
}

// state returns the handler of a probe. It answers 503 with the error of wrong, or 200 if there is none.
func state(wrong func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff") // errors have texts of others in them
		w.Header().Set("Cache-Control", "no-store")
		text := "ok"
		if err := wrong(); err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			text = err.Error()
		}

		_, _ = io.WriteString(w, text+"\n") // it fails only if the client has gone
	})
}

// begins gives the monitor its silo, and fails the error of a start. Start calls both, and m may be nil.
func (m *Monitor) begins(s *Silo) {
	if m != nil {
		m.silo.Store(s)
	}
}

func (m *Monitor) fails(err error) {
	if m != nil {
		err = fmt.Errorf("the silo could not start: %w", err)
		m.failure.Store(&err)
	}
}

// unhealthy says why the silo does not run any more.
func (m *Monitor) unhealthy() error {
	if err := m.failure.Load(); err != nil {
		return *err
	}
	if s := serverAt(m); s != nil {
		return s.lifeStatus.over(s)
	}

	return nil
}

// unready says why the silo does not serve.
func (m *Monitor) unready() error {
	if err := m.unhealthy(); err != nil {
		return err
	}

	s := serverAt(m)
	if s == nil {
		return errors.New("the silo has not been started yet")
	}
	if s.stop.Load() {
		return errors.New("the silo is being stopped: it gives what it holds to the other silos")
	}
	if r := s.serving.Load(); r != nil {
		return r.reporter.Unready()
	}
	if what := s.lifeStatus.awaited.Load(); what != nil {
		return fmt.Errorf("the silo is not a member of its cluster yet: it waits %s", *what)
	}

	return errors.New("the silo is not a member of its cluster yet: it is joining")
}

// lifeStatus is what became of a silo, for its monitors.
type lifeStatus struct {
	awaited atomic.Pointer[string] // what the start of an incarnation waits for
	failure atomic.Pointer[error]  // the first that ended the silo

	liveState liveState
}

// ended notes why a silo ends.
func (c *lifeStatus) ended(err error) { c.failure.CompareAndSwap(nil, &err) }

// over says why a silo has ended.
func (c *lifeStatus) over(s *server) error {
	if err := c.failure.Load(); err != nil {
		return *err
	}

	select {
	case <-s.gone:
		return errors.New("the silo has been stopped")
	default:
		return nil
	}
}

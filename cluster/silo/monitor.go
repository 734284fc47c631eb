package silo

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// Monitor reports a silo's status over HTTP. It is the handler of these paths, for GET and HEAD:
//
//	/healthz  200 while the silo runs; 503 when it has failed or stopped, and the process should be restarted
//	/readyz   200 while the silo serves: it is an active member of its cluster, and has a lease; else 503
//	/metrics  the silo's metrics and those of the Go runtime, for Prometheus
//	/live/    the dashboard, if Config.Live enables it; it also accepts POST
//
// The text of a 503 gives the reason in a sentence. Startup can take a long time, because the silo waits for other silos. To
// answer meanwhile, serve a zero Monitor first, and pass it to the silo in Config.Monitor. A Monitor belongs to one silo. Only
// the dashboard has access control. The other responses name silos and kinds of grains: do not serve them on the internet.
//
// Metrics are read at each scrape, and each has a help text. The metrics of Silo.API appear with its first request. A single silo
// reports no martinelli_replication_lag_seconds. martinelli_background_overdue_seconds also grows while a slow method runs.
type Monitor struct {
	silo    atomic.Pointer[Silo]
	failure atomic.Pointer[error] // the error with which the startup failed
	muxOnce sync.Once
	mux     *http.ServeMux
}

// Handler returns a handler of /healthz, /readyz, /metrics and /live/ for the application's HTTP server; see [Monitor].
func (s *Silo) Handler() http.Handler {
	m := &Monitor{}
	m.silo.Store(s)
	return m
}

// serverAt returns the silo of a monitor, or nil before the silo starts.
func serverAt(m *Monitor) *server {
	if s := m.silo.Load(); s != nil {
		return serverOf(s)
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (m *Monitor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.muxOnce.Do(func() {
		m.mux = http.NewServeMux()
		m.mux.Handle("GET /healthz", probeHandler(m.unhealthy))
		m.mux.Handle("GET /readyz", probeHandler(m.unready))
		m.mux.Handle("GET /metrics", metricsHandler(m))
		m.mux.HandleFunc("GET /live", m.serveDashboard)
		m.mux.HandleFunc("GET /live/", m.serveDashboard)
		m.mux.HandleFunc("POST /live/api/", m.serveDashboard)
	})

	m.mux.ServeHTTP(w, r)
}

// probeHandler returns the handler of a probe. It answers 503 with the error that check returns, or 200 if there is no error.
func probeHandler(check func() error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff") // errors may contain untrusted text
		w.Header().Set("Cache-Control", "no-store")
		text := "ok"
		if err := check(); err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			text = err.Error()
		}

		_, _ = io.WriteString(w, text+"\n") // it fails only if the client has gone
	})
}

// attach gives the monitor its silo. m may be nil.
func (m *Monitor) attach(s *Silo) {
	if m != nil {
		m.silo.Store(s)
	}
}

// recordStartError records the error with which the startup failed. m may be nil.
func (m *Monitor) recordStartError(err error) {
	if m != nil {
		err = fmt.Errorf("the silo could not start: %w", err)
		m.failure.Store(&err)
	}
}

// unhealthy returns the reason why the silo no longer runs, or nil.
func (m *Monitor) unhealthy() error {
	if err := m.failure.Load(); err != nil {
		return *err
	}
	if s := serverAt(m); s != nil {
		return s.lifeStatus.endReason(s)
	}

	return nil
}

// unready returns the reason why the silo is not serving, or nil.
func (m *Monitor) unready() error {
	if err := m.unhealthy(); err != nil {
		return err
	}

	s := serverAt(m)
	if s == nil {
		return errors.New("the silo has not been started yet")
	}
	if s.stopping.Load() {
		return errors.New("the silo is being stopped: it gives what it holds to the other silos")
	}
	if r := s.serving.Load(); r != nil {
		return r.reporter.Unready()
	}
	if awaited := s.lifeStatus.awaited.Load(); awaited != nil {
		return fmt.Errorf("the silo is not a member of its cluster yet: it waits %s", *awaited)
	}

	return errors.New("the silo is not a member of its cluster yet: it is joining")
}

// lifeStatus is the lifecycle status of a silo, for its monitors.
type lifeStatus struct {
	awaited atomic.Pointer[string] // what the startup of an incarnation is waiting for
	failure atomic.Pointer[error]  // the first error that ended the silo

	dashboardState dashboardState
}

// recordEnd records why the silo ends. Only the first error is kept.
func (c *lifeStatus) recordEnd(err error) { c.failure.CompareAndSwap(nil, &err) }

// endReason returns the reason why the silo has ended, or nil if it still runs.
func (c *lifeStatus) endReason(s *server) error {
	if err := c.failure.Load(); err != nil {
		return *err
	}

	select {
	case <-s.stopDone:
		return errors.New("the silo has been stopped")
	default:
		return nil
	}
}

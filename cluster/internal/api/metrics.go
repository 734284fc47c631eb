package api

import (
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Metrics holds the counters of all handlers of a silo. The zero value is ready to use.
type Metrics struct {
	silo atomic.Pointer[Silo] // nil without a handler

	sockets, streams, replays, slowReaders atomic.Int64
	configFailure                          wire.Failing

	mu    sync.Mutex
	ended map[requestLabels]uint64
}

type requestLabels struct {
	op     string
	status int
}

func (m *Metrics) count(r *front.Request, p *front.Problem) {
	e := requestLabels{"other", 200}
	switch r.Op { // A client must not choose a label.
	case "call", "read", "watch", "keys", "write", "publish", "events", "saga", "outcome", "observe", "hello", "upload", "download", "remove", "address":
		e.op = r.Op
	}

	if p != nil {
		e.status = p.Status
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	if m.ended == nil {
		m.ended = map[requestLabels]uint64{}
	}

	m.ended[e]++
}

// Examine reports a health warning if a handler has an invalid configuration. Once the first request has arrived, it also reports
// the metrics.
func (m *Metrics) Examine(f *wire.Findings) {
	if s := m.silo.Load(); s != nil { // A silo that has rejoined has a new gateway.Host, and the handler is not notified of that.
		s.sweepKeys()
	}

	m.configFailure.Report(f, wire.Trouble{Area: wire.AreaSilo, Name: "api", What: "a handler refuses all requests", Next: "Fix the arguments of Silo.API"})
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.ended == nil && m.streams.Load() == 0 {
		return
	}

	for e, n := range m.ended {
		f.Figure("martinelli_api_requests_total", "Requests of Silo.API that have ended. Each success counts as status 200.",
			float64(n), "op", e.op, "status", strconv.Itoa(e.status))
	}

	f.Figure("martinelli_api_sockets", "Open WebSockets of Silo.API.", float64(m.sockets.Load()))
	f.Figure("martinelli_api_event_streams", "Open streams of server-sent events.", float64(m.streams.Load()))
	f.Figure("martinelli_api_replays_total", "Requests that got the stored answer of their idempotency key.", float64(m.replays.Load()))
	f.Figure("martinelli_api_slow_readers_total", "Connections that were closed because their client did not read.", float64(m.slowReaders.Load()))
}

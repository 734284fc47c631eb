package linked

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// This file carries the HTTP requests between regions, without their encoding. No socket is involved.

// streamBuffer is how many writes may be in transit, before the sender has to wait.
const streamBuffer = 16

var (
	errRefused = errors.New("connection refused")
	errReset   = errors.New("connection reset")
)

// dialer is the http.RoundTripper of a process. It reaches any silo that serves at an address, as through a load balancer.
type dialer struct{ from *Process }

// RoundTrip implements http.RoundTripper.
func (d dialer) RoundTrip(request *http.Request) (*http.Response, error) {
	n := d.from.n
	path := route{sender: n.Region(request.URL.Host), receiver: d.from.Cluster.Region}
	latency := model.UpTo(n.Millis("link-ms"))
	backoff.Sleep(request.Context(), latency)

	// A cut either refuses connections, or loses their packets.
	if n.isCut(path) && model.OneIn(2) {
		n.healed.Await(request.Context(), func() bool { return !n.isCut(path) })
	}

	var silos []*Process
	if c := path.sender.Cluster(); c != nil {
		silos = c.Serving()
	}
	if len(silos) == 0 || n.isCut(path) || !d.from.Runs() || request.Context().Err() != nil {
		return nil, errRefused
	}

	s := &stream{sender: model.Pick(silos...), receiver: d.from, path: path, latency: latency}
	s.open(request)

	select {
	case <-s.answered:
		return &http.Response{StatusCode: s.status, Header: s.header, Body: s}, nil
	case <-s.life.Done():
		return nil, errors.Join(errReset, s.Close())
	}
}

// stream is one request with its answer. It is the http.ResponseWriter of the sender, and the body at the receiver.
type stream struct {
	sender, receiver *Process
	path             route
	latency          time.Duration

	life     context.Context // ends when the connection is closed or reset
	reset    context.CancelFunc
	chunks   chan chunk // closed when the handler has returned
	answered chan struct{}

	// The sender owns these. The receiver may read header and status when answered is closed.
	header    http.Header
	status    int
	answering sync.Once
	lastDue   time.Time

	// The receiver owns these.
	unread     []byte
	mustReport bool // Config.Answered is yet to be called
}

// chunk is one write, and the time of its arrival.
type chunk struct {
	bytes []byte
	due   time.Time
}

// open lets the sender's handler answer a request.
func (s *stream) open(request *http.Request) {
	n := s.sender.n
	s.life, s.reset = context.WithCancel(request.Context())
	s.chunks = make(chan chunk, streamBuffer)
	s.answered = make(chan struct{})
	s.header = http.Header{}
	s.mustReport = n.Answered != nil && s.sender.Ledger.Region().Founded

	n.mu.Lock()
	n.streams[s] = s.path
	n.mu.Unlock()

	if limit := n.Millis("proxy-ms"); limit > 0 {
		time.AfterFunc(model.UpTo(limit), func() {
			if n.Faulty.Err() == nil {
				s.reset()
			}
		})
	}

	go func() {
		defer close(s.chunks)
		defer s.WriteHeader(http.StatusOK)

		s.sender.RegionHandler().ServeHTTP(s, request.WithContext(s.life))
	}()
}

// Header implements http.ResponseWriter.
func (s *stream) Header() http.Header { return s.header }

// WriteHeader implements http.ResponseWriter.
func (s *stream) WriteHeader(status int) {
	s.answering.Do(func() {
		s.status = status
		close(s.answered)
	})
}

// Write implements http.ResponseWriter. During the faults each write takes time, so that a transfer can be interrupted.
func (s *stream) Write(b []byte) (int, error) {
	s.WriteHeader(http.StatusOK)
	if !s.sender.Runs() {
		return 0, errReset
	}

	n := s.sender.n
	if arrival := time.Now().Add(s.latency); arrival.After(s.lastDue) {
		s.lastDue = arrival
	}
	if n.Faulty.Err() == nil {
		s.lastDue = s.lastDue.Add(model.UpTo(n.Millis("frame-ms")))
	}

	select {
	case s.chunks <- chunk{slices.Clone(b), s.lastDue}:
		return len(b), nil
	case <-s.life.Done():
	case <-s.sender.life.Done():
	}

	return 0, errReset
}

// Flush implements http.Flusher. Each write leaves at once.
func (s *stream) Flush() {}

// Read implements io.Reader. What a sender has written before its crash still arrives.
func (s *stream) Read(b []byte) (int, error) {
	if len(s.unread) == 0 {
		err := s.receive()
		if err != nil {
			return 0, err
		}
	}

	size := copy(b, s.unread)
	s.unread = s.unread[size:]

	return size, nil
}

// receive waits for the next chunk.
func (s *stream) receive() error {
	n := s.sender.n

	var next chunk
	select {
	case next = <-s.chunks:
	case <-s.life.Done():
	}

	if wait := time.Until(next.due); wait > 0 {
		backoff.Sleep(s.life, wait)
	}
	if !n.healed.Await(s.life, func() bool { return !n.isCut(s.path) }) {
		return errReset
	}
	if next.bytes == nil {
		return io.EOF
	}

	s.unread = next.bytes
	if s.mustReport && s.status == http.StatusOK {
		s.mustReport = false
		n.Answered(s.receiver, s.sender.Cluster)
	}

	return nil
}

// Close implements io.Closer.
func (s *stream) Close() error {
	n := s.sender.n
	s.reset()

	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.streams, s)

	return nil
}

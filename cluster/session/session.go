package session

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// This file contains a Session's state, and its lifecycle from New through Start to its end. The reader is in receive.go, and the
// writer in send.go. When the session ends, each open request fails with an error that reports whether it may have arrived. The
// connection then stays open for up to closeTimeout, so that the writer can tell the other side why.

// Config holds the limits of one side of a session. The zero value works.
type Config struct {
	// MaxMessage bounds one incoming message, in bytes. A larger request or answer fails with wire.ErrTooLarge, and a
	// larger notification ends the session. Default 16 MiB.
	MaxMessage int
	// MaxRequests limits the incoming requests whose answers have not been sent yet. Their bytes and those of their answers are
	// limited to twice MaxMessage. A request beyond either limit fails with wire.ErrOverloaded. Default 1,024.
	MaxRequests int
	// Budget bounds the memory of this session together with that of other sessions. Default: only the bounds above.
	Budget Budget
	// Silence is the time within which the session ends if its connection breaks without notice. Default 10 seconds.
	Silence time.Duration
	// Meter limits the resources that the other side uses on this side. Default: no limit.
	Meter Meter
	// Shown filters a handler's encoded error, and returns the part that the other side may see. Default: the whole error.
	Shown func(encoded []byte) []byte
	// Panicked is called when a handler has panicked. Default: only the other side is told.
	Panicked func(service Service, value any, stack []byte)
}

func (c Config) withDefaults() Config {
	if c.MaxMessage <= 0 {
		c.MaxMessage = 16 << 20
	}
	if c.MaxRequests <= 0 {
		c.MaxRequests = 1024
	}
	if c.Silence <= 0 {
		c.Silence = 10 * time.Second
	}

	return c
}

// Session is one side of a session. Its methods may be called from any goroutine.
type Session struct {
	conn   Conn
	config Config

	ctx      context.Context
	cancel   context.CancelCauseFunc
	ioCtx    context.Context // of reads and writes; outlives ctx until the other side has been told
	cancelIO context.CancelFunc

	sent, received atomic.Uint64
	readerBusy     atomic.Bool // the reader is busy with a frame, so silence is not the other side's fault

	mu             sync.Mutex
	welcomed       bool // Admit was called
	started        bool
	ended          bool
	handlers       map[Service]func(context.Context, []byte) ([]byte, error)
	notifyHandlers map[Service]func([]byte) error
	queues         [numClasses]queue
	writing        bool     // the writer's goroutine runs
	urgent         *message // a ping, a pong or the close message; sent before everything else
	lastID         uint64
	waiting        map[uint64]*request           // requests of this side
	serving        map[uint64]context.CancelFunc // requests of the other side, until their answers are sent
	servingBytes   int                           // the bytes of the requests in serving, or of their answers
	refusals       int                           // how many refusals are in the queues
	answers        answerMemory
	heartbeat      heartbeat
}

// New returns a session over c, which it closes when it ends. Register the handlers, then call Start.
func New(c Conn, config Config) *Session {
	s := &Session{
		conn: c, config: config.withDefaults(),
		handlers: map[Service]func(context.Context, []byte) ([]byte, error){}, notifyHandlers: map[Service]func([]byte) error{},
		waiting: map[uint64]*request{}, serving: map[uint64]context.CancelFunc{},
	}

	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.ioCtx, s.cancelIO = context.WithCancel(context.Background())
	if config.Meter != nil {
		s.conn = metered{c, s}
	}

	return s
}

// Handle registers the handler of a service's requests. Each request runs on a goroutine of its own. Its context has
// the caller's deadline, and ends when the caller gives up or the session ends. The handler may keep the bytes that it
// gets, and must not change those that it returns. Errors of package wire keep their identity. A panic ends only that
// request.
func (s *Session) Handle(service Service, h func(ctx context.Context, b []byte) ([]byte, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handlers[service] = s.meterRequests(service, h)
}

// HandleNotify registers the handler of a service's notifications. It runs on the reader's goroutine, in order, so it
// must not wait for an answer of the other side. It may keep the bytes. An error or a panic ends the session.
// Notifications without a handler are dropped.
func (s *Session) HandleNotify(service Service, h func(b []byte) error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyHandlers[service] = s.meterNotifications(service, h)
}

// Admit welcomes the other side. That side is told why the session ends, even if it ends before Start.
func (s *Session) Admit(ctx context.Context, c Conn, w Welcome) error {
	s.mu.Lock()
	s.welcomed = true
	s.mu.Unlock()
	return Admit(ctx, c, w)
}

// Start begins to read and to write. What was queued before goes out now.
func (s *Session) Start() {
	s.mu.Lock()
	defer s.mu.Unlock()

	// A session that has ended after its welcome still starts the writer, which tells the other side why.
	if s.started || s.ended && !s.welcomed {
		return
	}

	s.started = true
	s.wake()
	if !s.ended {
		s.heartbeat.timer = time.AfterFunc(s.config.Silence/checksPerSilence, s.onHeartbeatTimer)
		go s.read()
	}
}

// Context ends with the session. context.Cause returns the reason.
func (s *Session) Context() context.Context { return s.ctx }

// Bytes returns how many bytes of frames the session has sent and received.
func (s *Session) Bytes() (sent, received uint64) { return s.sent.Load(), s.received.Load() }

// Close ends the session, and does not wait. Messages that are still queued are dropped. The other side gets the text of cause,
// or the *Refused in it. A nil cause means ErrClosed.
func (s *Session) Close(cause error) {
	closeMsg := &message{header: header{kind: kindClose}}
	if refused, ok := errors.AsType[*Refused](cause); ok {
		closeMsg.service, closeMsg.data = Service(refused.Reason), []byte(truncateDetail(refused.Detail))
	} else if cause != nil {
		closeMsg.data = []byte(truncateDetail(cause.Error()))
	} else {
		cause = ErrClosed
	}

	s.end(cause, closeMsg)
}

// closeTimeout is how long a side that ends a session tries to send the reason.
const closeTimeout = time.Second

// end ends the session, once. closeMsg is sent to the other side, and is nil if the connection is no longer usable.
func (s *Session) end(cause error, closeMsg *message) {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return
	}

	s.ended = true
	s.cancel(cause)

	for _, r := range s.waiting {
		// Only a request whose last chunk was taken can have run.
		if r.message.done {
			r.finish(nil, unansweredError(cause))
		} else {
			r.finish(nil, notSentError(cause))
		}
	}

	s.waiting = nil
	s.queues = [numClasses]queue{}
	s.urgent = closeMsg
	s.releaseAnswers(s.answers.unsent)
	s.releaseRefusals(s.refusals)

	if s.started {
		s.heartbeat.timer.Stop()
	}

	sendsClose := (s.started || s.welcomed) && closeMsg != nil
	if sendsClose {
		s.heartbeat.timer = time.AfterFunc(closeTimeout, s.closeConn)
		s.wake()
	}
	s.mu.Unlock()

	if !sendsClose {
		s.closeConn()
	}
}

func (s *Session) closeConn() {
	s.cancelIO()
	_ = s.conn.Close() // The session has its cause already.
}

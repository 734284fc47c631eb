package session

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// This file has a Session's state, and its life from New over Start to its end. The reader is in receive.go, and the writer
// in send.go. When the session ends, each open request fails with an error that says whether it may have arrived. The
// connection then stays open for up to goodbyeTime, so that the writer can tell the other side why.

// Config holds the limits of one side of a session. The zero value works.
type Config struct {
	// MaxMessage bounds one incoming message, in bytes. A larger request or answer fails with wire.ErrTooLarge, and a
	// larger notification ends the session. Default 16 MiB.
	MaxMessage int
	// MaxRequests bounds the incoming requests whose answers have not left yet. So does twice MaxMessage, for their
	// bytes and those of their answers. One more fails with wire.ErrOverloaded. Default 1,024.
	MaxRequests int
	// Budget bounds the memory of this session together with that of others. Default: only the bounds above.
	Budget Budget
	// Silence is the time within which a link that was cut without notice ends the session. Default 10 seconds.
	Silence time.Duration
	// Meter bounds what the other side takes of this one. Default: nothing does.
	Meter Meter
	// Shown returns what the other side gets of a handler's error, which is encoded. Default: all.
	Shown func(encoded []byte) []byte
	// Panicked is told when a handler has panicked. Default: only the other side is told.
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

	ctx    context.Context
	cancel context.CancelCauseFunc
	io     context.Context // of reads and writes; outlives ctx until the other side has been told
	endIO  context.CancelFunc

	sent, received atomic.Uint64
	handling       atomic.Bool // the reader is busy with a frame, so silence is not the other side's fault

	mu        sync.Mutex
	welcomed  bool // by Admit
	started   bool
	ended     bool
	handlers  map[Service]func(context.Context, []byte) ([]byte, error)
	notified  map[Service]func([]byte) error
	queues    [classes]queue
	writing   bool     // the writer's goroutine runs
	urgent    *message // a ping, a pong or the message that closes; goes before everything else
	lastID    uint64
	waiting   map[uint64]*request           // requests of this side
	serving   map[uint64]context.CancelFunc // requests of the other side, until their answers have left
	held      int                           // the bytes of the requests in serving, or of their answers
	refusals  int                           // in the queues
	answers   answerMemory
	heartbeat heartbeat
}

// New returns a session over c, which it closes when it ends. Register the handlers, then call Start.
func New(c Conn, config Config) *Session {
	s := &Session{
		conn: c, config: config.withDefaults(),
		handlers: map[Service]func(context.Context, []byte) ([]byte, error){}, notified: map[Service]func([]byte) error{},
		waiting: map[uint64]*request{}, serving: map[uint64]context.CancelFunc{},
	}

	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.io, s.endIO = context.WithCancel(context.Background())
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
	s.notified[service] = s.meterNotifications(service, h)
}

// Admit welcomes the other side. That side is told why the session ends, also if it does so before Start.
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
		s.heartbeat.timer = time.AfterFunc(s.config.Silence/beats, s.beat)
		go s.read()
	}
}

// Context ends with the session. context.Cause says why.
func (s *Session) Context() context.Context { return s.ctx }

// Bytes returns how many bytes of frames the session has sent and received.
func (s *Session) Bytes() (sent, received uint64) { return s.sent.Load(), s.received.Load() }

// Close ends the session, and does not wait. What is still queued is dropped. The other side gets the text of why, or
// the *Refused in it. A nil why means ErrClosed.
func (s *Session) Close(why error) {
	last := &message{head: head{kind: kindClose}}
	if refused, ok := errors.AsType[*Refused](why); ok {
		last.service, last.data = Service(refused.Reason), []byte(short(refused.Detail))
	} else if why != nil {
		last.data = []byte(short(why.Error()))
	} else {
		why = ErrClosed
	}

	s.end(why, last)
}

// goodbyeTime is how long a side that ends a session tries to say why.
const goodbyeTime = time.Second

// end ends the session, once. Last is what the other side is told; nil if the connection is of no use any more.
func (s *Session) end(why error, last *message) {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return
	}

	s.ended = true
	s.cancel(why)

	for _, r := range s.waiting {
		// Only a request whose last chunk was taken can have run.
		if r.message.done {
			r.finish(nil, unanswered(why))
		} else {
			r.finish(nil, notSent(why))
		}
	}

	s.waiting = nil
	s.queues = [classes]queue{}
	s.urgent = last
	s.answersLeft(s.answers.unsent)
	s.refusalsLeft(s.refusals)

	if s.started {
		s.heartbeat.timer.Stop()
	}

	saysGoodbye := (s.started || s.welcomed) && last != nil
	if saysGoodbye {
		s.heartbeat.timer = time.AfterFunc(goodbyeTime, s.hangUp)
		s.wake()
	}
	s.mu.Unlock()

	if !saysGoodbye {
		s.hangUp()
	}
}

func (s *Session) hangUp() {
	s.endIO()
	_ = s.conn.Close() // The session has its cause already.
}

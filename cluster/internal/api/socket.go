package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the transport of GET /socket; front.Conn speaks the protocol. The request's goroutine reads the hello (the
// client's first message), gets an API session, and then watches the silo's lease until the socket ends. One more goroutine reads
// messages, and another pings. At the end the client gets a "bye" message with the reason.
//
// Of the methods of package gateway, Greet checks the login and creates the API session, and Stay checks the login again
// periodically. Hold counts memory against the principal's quota, and Pace throttles the principal.

const (
	// protocolVersion is the version of the socket's protocol.
	protocolVersion = 1
	// maxEnvelope bounds a hello, and the part of a message outside of its body, in bytes.
	maxEnvelope = 64 << 10
	// socketKeyTTL is the longest time for which the idempotency keys of a socket are retained. Clients send a key with each
	// increment.
	socketKeyTTL = 10 * time.Minute
	// leaseCheckInterval is how often a socket checks the lease of its silo.
	leaseCheckInterval = 3 * time.Second
	// pongTimeout is how long a client may take to answer a ping.
	pongTimeout = time.Minute
)

// socket is the silo's end of a WebSocket.
type socket struct {
	*handler
	ws     *websocket.Conn
	tokens chan string // capacity one: the client's current token; nil if its hello had none
}

func (h *handler) serveSocket(w http.ResponseWriter, r *http.Request) {
	ws, err := session.Upgrade(w, r)
	if err != nil {
		return // Upgrade has already sent the HTTP response.
	}
	defer ws.CloseNow()

	r = r.WithContext(context.WithoutCancel(r.Context())) // The timeouts of middleware are for plain HTTP requests.
	s := &socket{handler: h, ws: ws}
	hello := &front.Request{Op: "hello"}
	v, err := h.authenticator.Greet(r, func(ctx context.Context) (string, error) { return s.readHello(ctx, r) })
	if err != nil {
		h.Metrics.count(hello, explain(err))
		s.sendBye(explain(err))
		return
	}
	defer v.Close()

	h.Metrics.count(hello, nil)
	h.Metrics.sockets.Add(1)
	defer h.Metrics.sockets.Add(-1)

	identity := v.Identity()
	welcome := front.Object{}.Text("op", "welcome").Text("principal", identity.Principal).Text("cluster", identity.Cluster)
	if h.Region != nil {
		welcome = welcome.Raw("sessions", []byte("true"))
	}
	if s.send(welcome.End()) == nil {
		s.sendBye(s.run(r, v))
	}
}

// readHello reads the first message, and returns the client's token. The origin is checked only now, because a browser hides the
// status of a refused handshake from the page.
func (s *socket) readHello(ctx context.Context, r *http.Request) (string, error) {
	s.ws.SetReadLimit(maxEnvelope)
	_, message, err := s.ws.Read(ctx)
	if err != nil {
		return "", front.Wrong("op", "no hello has come: %v", err)
	}

	hello, err := front.ParseRequest(message)
	switch {
	case hello.Op != "hello":
		return "", front.Wrong("op", "the first message must be a hello")
	case hello.Version != protocolVersion:
		return "", front.Refuse(front.Unsupported, "the silo speaks version %d of the protocol. Upgrade the older side", protocolVersion)
	case err != nil:
		return "", err
	case hello.Token != "":
		s.tokens = make(chan string, 1)
	}

	return hello.Token, s.checkBeforeLogin(r)
}

// run serves the socket, and returns the reason why it ended. Its goroutines end when the socket is closed.
func (s *socket) run(r *http.Request, v *gateway.Visitor) *front.Problem {
	ctx, cancel := s.authenticator.Stay(r, v, s.requestToken)
	defer cancel()

	c := s.newCaller(v)
	c.observers = new(sync.Map)
	retention := gateway.Keeping{Time: min(s.KeepKeys, socketKeyTTL), Replayed: func() { s.Metrics.replays.Add(1) }}
	conn := front.NewConn(retention.In(ctx), front.ConnConfig{
		Data: &c.data, Other: c.do, Explain: func(err error) *front.Problem { return s.redactProblem(explain(err)) },
		Ended: func(r *front.Request, p *front.Problem) {
			s.Metrics.count(r, p)
			s.recordActivity("WebSocket", v.Identity().Principal, r, p)
		},
		Sessions: c.sessions(),
		Send: func(message []byte) error {
			v.Pace(ctx, len(message))
			return s.send(message)
		},
		Token: func(token string) {
			select {
			case s.tokens <- token:
			default:
			}
		},
	})

	s.ws.SetReadLimit(s.readLimit())
	go func() {
		defer conn.Close()
		for conn.Context().Err() == nil && s.read(conn, v) == nil {
		}
	}()

	go s.keepAlive(conn)
	if awaitIsolation(conn.Context(), v) {
		return tryAgain("the silo does not reach a majority of the silos")
	}

	return explainEnd(conn.Context())
}

// keepAlive pings the client periodically, and closes the connection if the client does not answer.
func (s *socket) keepAlive(conn *front.Conn) {
	for backoff.Sleep(conn.Context(), heartbeatInterval) {
		pingCtx, cancel := context.WithTimeout(conn.Context(), pongTimeout)
		if s.ws.Ping(pingCtx) != nil && pingCtx.Err() != nil { // Any other error means that a writer is busy.
			conn.Close()
		}
		cancel()
	}
}

// awaitIsolation returns true when the silo has lost its lease for a while, so that the client looks for another silo. A client
// that reconnects to this silo keeps its new socket, because variables work without a majority. It returns false when ctx ends.
func awaitIsolation(ctx context.Context, v *gateway.Visitor) bool {
	// hadLease means that the silo has held its lease at some time during this socket. Two misses in a row count as isolation.
	for hadLease, misses := v.Leased(), 0; backoff.Sleep(ctx, leaseCheckInterval); {
		misses++
		if v.Leased() {
			hadLease = true
			misses = 0
		} else if hadLease && misses > 1 {
			return true
		}
	}

	return false
}

// readLimit is the size of a message that ends the connection.
func (s *socket) readLimit() int64 { return 16 * int64(s.MaxBody+maxEnvelope) }

// read passes one message to conn. If the message is too large, or a quota refuses its memory, read drops the rest and refuses
// the request by the id in its first bytes. It does so well before readLimit closes the connection, because a client that gets no
// answer sends the message again.
func (s *socket) read(conn *front.Conn, v *gateway.Visitor) error {
	_, r, err := s.ws.Reader(context.Background())
	if err != nil {
		return err
	}

	message, err := io.ReadAll(io.LimitReader(r, maxUncountedBody))
	if err != nil {
		return err
	}

	var refusal error
	var dropped int64

	// A longer message is read under the quota, up to maxBytes. Up to half of readLimit more is discarded before the refusal is
	// sent, and any remainder after it.
	if len(message) == maxUncountedBody {
		memory := &countedMemory{hold: v.Hold}
		maxBytes := maxUncountedBody + s.MaxBody + maxEnvelope
		message, refusal = memory.read(r, slices.Clip(message), -1, maxBytes)
		memory.release()

		if refusal != nil && !errors.Is(refusal, wire.ErrNotExecuted) { // Otherwise a quota has refused it.
			return refusal
		}

		if refusal != nil || len(message) == maxBytes {
			refusal = cmp.Or(refusal, s.tooLarge())
			dropped, err = io.Copy(io.Discard, io.LimitReader(r, s.readLimit()/2))
			if err != nil {
				return err
			}
		}
	}

	v.Pace(conn.Context(), len(message)+int(dropped))
	if dropped == 0 {
		conn.Receive(message)
		return nil
	}

	request, _ := front.ParseRequest(message) // The message is truncated.
	conn.Refuse(request, refusal)
	if dropped == s.readLimit()/2 {
		dropped, err = io.Copy(io.Discard, r)
		v.Pace(conn.Context(), int(dropped))
	}

	return err
}

// send closes the socket if the client does not read the message in time. It runs for each watcher and change, so it uses a plain
// timer, which costs less than a context with a deadline.
func (s *socket) send(message []byte) error {
	tooSlow := time.AfterFunc(sendTimeout(len(message)), func() { _ = s.ws.CloseNow() })
	err := s.ws.Write(context.Background(), websocket.MessageText, message)
	if inTime := tooSlow.Stop(); err != nil && !inTime {
		s.Metrics.slowReaders.Add(1)
	}

	return err
}

// requestToken asks the client for its current token, so that a login which was renewed keeps its socket.
func (s *socket) requestToken(ctx context.Context) (string, error) {
	if s.tokens == nil {
		return "", nil
	}
	if err := s.send(front.Object{}.Text("op", "token").End()); err != nil {
		return "", err
	}

	select {
	case token := <-s.tokens:
		return token, nil
	case <-ctx.Done():
		return "", tryAgain("the client has not sent its token in time")
	}
}

// sendBye tells the client why the socket ends. Open requests may have run, whatever execution status the problem states.
func (s *socket) sendBye(problem *front.Problem) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if s.ws.Write(ctx, websocket.MessageText, front.Object{}.Text("op", "bye").Raw("error", s.redactProblem(problem).Append(nil)).End()) == nil {
		_ = s.ws.Close(websocket.StatusNormalClosure, "") // The socket ends either way.
	}
}

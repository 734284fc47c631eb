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

// This file is the transport of GET /socket; front.Conn speaks the protocol. The request's goroutine reads the hello, gets a
// visitor, and then watches the silo's lease until the socket ends. One more goroutine reads messages, and another pings. At
// the end the client gets a bye with the reason.

const (
	// version is that of the socket's protocol.
	version = 1
	// maxEnvelope bounds a hello, and what a message has besides its body, in bytes.
	maxEnvelope = 64 << 10
	// socketKeys is how long the idempotency keys of a socket count at most. Clients give one to each increment.
	socketKeys = 10 * time.Minute
	// leaseEvery is how often a socket looks at the lease of its silo.
	leaseEvery = 3 * time.Second
	// pongTime is how long a client may take to answer a ping.
	pongTime = time.Minute
)

// socket is the silo's end of a WebSocket.
type socket struct {
	*handler
	ws     *websocket.Conn
	tokens chan string // one: the client's present token; nil if its hello had none
}

func (h *handler) socket(w http.ResponseWriter, r *http.Request) {
	ws, err := session.Upgrade(w, r)
	if err != nil {
		return // It has answered.
	}
	defer ws.CloseNow()

	r = r.WithContext(context.WithoutCancel(r.Context())) // The timeouts of middleware are for plain requests.
	s := &socket{handler: h, ws: ws}
	hello := &front.Request{Op: "hello"}
	v, err := h.reception.Greet(r, func(ctx context.Context) (string, error) { return s.hello(ctx, r) })
	if err != nil {
		h.Metrics.count(hello, explain(err))
		s.bye(explain(err))
		return
	}
	defer v.Close()

	h.Metrics.count(hello, nil)
	h.Metrics.sockets.Add(1)
	defer h.Metrics.sockets.Add(-1)

	who := v.Identity()
	welcome := front.Object{}.Text("op", "welcome").Text("principal", who.Principal).Text("cluster", who.Cluster)
	if h.Region != nil {
		welcome = welcome.Raw("sessions", []byte("true"))
	}
	if s.send(welcome.End()) == nil {
		s.bye(s.run(r, v))
	}
}

// hello reads the first message, and returns the client's token. The origin is checked only now, because a browser hides the
// status of a refused handshake from the page.
func (s *socket) hello(ctx context.Context, r *http.Request) (string, error) {
	s.ws.SetReadLimit(maxEnvelope)
	_, message, err := s.ws.Read(ctx)
	if err != nil {
		return "", front.Wrong("op", "no hello has come: %v", err)
	}

	hello, err := front.ParseRequest(message)
	switch {
	case hello.Op != "hello":
		return "", front.Wrong("op", "the first message must be a hello")
	case hello.Version != version:
		return "", front.Refuse(front.Unsupported, "the silo speaks version %d of the protocol. Upgrade the older side", version)
	case err != nil:
		return "", err
	case hello.Token != "":
		s.tokens = make(chan string, 1)
	}

	return hello.Token, s.admits(r)
}

// run serves the socket, and returns why that has ended. Its goroutines end when the socket is closed.
func (s *socket) run(r *http.Request, v *gateway.Visitor) *front.Problem {
	ctx, cancel := s.reception.Stay(r, v, s.token)
	defer cancel()

	c := s.caller(v)
	c.observers = new(sync.Map)
	keeping := gateway.Keeping{Time: min(s.KeepKeys, socketKeys), Replayed: func() { s.Metrics.replays.Add(1) }}
	conn := front.NewConn(keeping.In(ctx), front.ConnConfig{
		Data: &c.data, Other: c.do, Explain: func(err error) *front.Problem { return s.shown(explain(err)) },
		Ended: func(r *front.Request, p *front.Problem) {
			s.Metrics.count(r, p)
			s.note("WebSocket", v.Identity().Principal, r, p)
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

	go s.beat(conn)
	if awaitIsolation(conn.Context(), v) {
		return tryAgain("the silo does not reach a majority of the silos")
	}

	return whyEnded(conn.Context())
}

// beat closes a connection whose client is gone.
func (s *socket) beat(conn *front.Conn) {
	for backoff.Sleep(conn.Context(), beatEvery) {
		waiting, cancel := context.WithTimeout(conn.Context(), pongTime)
		if s.ws.Ping(waiting) != nil && waiting.Err() != nil { // Any other error is that of a writer which is busy.
			conn.Close()
		}
		cancel()
	}
}

// awaitIsolation returns true when the silo has lost its lease for a while, so that the client looks for another. A client that
// comes back may stay, because variables work without a majority. It returns false when ctx ends.
func awaitIsolation(ctx context.Context, v *gateway.Visitor) bool {
	// Had says that the silo has had its lease during this socket. Two misses in a row count.
	for had, misses := v.Leased(), 0; backoff.Sleep(ctx, leaseEvery); {
		misses++
		if v.Leased() {
			had = true
			misses = 0
		} else if had && misses > 1 {
			return true
		}
	}

	return false
}

// readLimit is the size of a message that ends the connection.
func (s *socket) readLimit() int64 { return 16 * int64(s.MaxBody+maxEnvelope) }

// read passes one message on to conn. If the message is too large, or a quota refuses its memory, read drops the rest and
// refuses the request by the id in its first bytes. It does so well before readLimit closes the connection, because a client
// that gets no answer sends the message again.
func (s *socket) read(conn *front.Conn, v *gateway.Visitor) error {
	_, r, err := s.ws.Reader(context.Background())
	if err != nil {
		return err
	}

	message, err := io.ReadAll(io.LimitReader(r, smallBody))
	if err != nil {
		return err
	}

	var refusal error
	var dropped int64

	// A longer message is read under the quota, up to most bytes. Half of readLimit more is dropped before the refusal is
	// sent, and any rest after it.
	if len(message) == smallBody {
		held := &countedMemory{hold: v.Hold}
		most := smallBody + s.MaxBody + maxEnvelope
		message, refusal = held.read(r, slices.Clip(message), -1, most)
		held.release()

		if refusal != nil && !errors.Is(refusal, wire.ErrNotExecuted) { // Otherwise a quota has refused it.
			return refusal
		}

		if refusal != nil || len(message) == most {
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

	request, _ := front.ParseRequest(message) // It is cut short.
	conn.Refuse(request, refusal)
	if dropped == s.readLimit()/2 {
		dropped, err = io.Copy(io.Discard, r)
		v.Pace(conn.Context(), int(dropped))
	}

	return err
}

// send closes the socket if the client does not take the message in time. It runs for each watcher and change, so it uses a plain
// timer, which costs less than a context with a deadline.
func (s *socket) send(message []byte) error {
	tooSlow := time.AfterFunc(sendTime(len(message)), func() { _ = s.ws.CloseNow() })
	err := s.ws.Write(context.Background(), websocket.MessageText, message)
	if inTime := tooSlow.Stop(); err != nil && !inTime {
		s.Metrics.slow.Add(1)
	}

	return err
}

// token asks the client for its present token, so that a login which was renewed keeps its socket.
func (s *socket) token(ctx context.Context) (string, error) {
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

// bye says why the socket ends. Requests that are open may have run, whatever the problem says of the socket.
func (s *socket) bye(why *front.Problem) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if s.ws.Write(ctx, websocket.MessageText, front.Object{}.Text("op", "bye").Raw("error", s.shown(why).Append(nil)).End()) == nil {
		_ = s.ws.Close(websocket.StatusNormalClosure, "") // It ends either way.
	}
}

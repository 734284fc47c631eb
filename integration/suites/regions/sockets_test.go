package regions

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// oneConnection is a listener in memory that accepts the connection in its buffer.
type oneConnection chan net.Conn

func (l oneConnection) Accept() (net.Conn, error) {
	if c, open := <-l; open {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l oneConnection) Close() error {
	close(l)
	return nil
}
func (l oneConnection) Addr() net.Addr { return &net.TCPAddr{} }

// apiSocket is the WebSocket of the TypeScript client.
type apiSocket struct {
	w  *world
	ws *websocket.Conn
}

// socketAnswer is a message of a silo.
type socketAnswer struct {
	Sessions       bool
	Session        string
	Result, Update json.RawMessage
	Error          struct{ Name, Fate string }
}

func (r *region) apiSocket(i int) apiSocket {
	near, far := net.Pipe()
	listener := make(oneConnection, 1)
	listener <- far
	who := func(*http.Request) (string, error) { return "ada", nil }
	server := &http.Server{Handler: r.silos[i].API(who, silo.APIConfig{Serve: []string{"*"}})}
	go func() { _ = server.Serve(listener) }()
	dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
	ws, _, err := websocket.Dial(r.w.ctx, "ws://silo/socket", &websocket.DialOptions{HTTPClient: &http.Client{Transport: &http.Transport{DialContext: dial}}})
	require.NoError(r.w.t, err)

	r.w.t.Cleanup(func() {
		_ = ws.CloseNow() // the end of the test may have closed it
		require.NoError(r.w.t, server.Close())
	})

	s := apiSocket{r.w, ws}
	require.True(r.w.t, s.ask(`"op":"hello","version":1`).Sessions)
	return s
}

func (s apiSocket) send(format string, args ...any) {
	require.NoError(s.w.t, s.ws.Write(s.w.ctx, websocket.MessageText, fmt.Appendf(nil, "{"+format+"}", args...)))
}

func (s apiSocket) next() (a socketAnswer) {
	_, message, err := s.ws.Read(s.w.ctx)
	require.NoError(s.w.t, err)
	require.NoError(s.w.t, json.Unmarshal(message, &a))
	return a
}

func (s apiSocket) ask(format string, args ...any) socketAnswer {
	s.send(format, args...)
	return s.next()
}

const socketAdd = `"id":%d,"op":"write","name":"tags","body":{"add":[%q]},"session":%q`

func TestASocketCarriesSessionTokens(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 3)
		eu.comment("first", 1)
		w.awaitTotal(1, us)
		w.locked(func() { w.delay = 300 * time.Millisecond })
		from, to := eu.apiSocket(0), us.apiSocket(1)

		require.Empty(t, from.ask(`"id":1,"op":"read","name":"tags"`).Session, "a request without a token gets none")
		token := from.ask(socketAdd, 1, "a", "new").Session
		read := to.ask(`"id":1,"op":"read","name":"tags","session":%q`, token)
		require.JSONEq(t, `["a"]`, string(read.Result))
		require.NotEmpty(t, read.Session)

		// The removal has an effect only if the addition has arrived. The method fails after its write.
		failed := from.ask(`"id":1,"op":"call","name":"regions.Author","key":"ada","method":"TagAndFail","body":{"tag":"b"},"session":"new"`)
		require.Equal(t, "run", failed.Error.Fate)
		require.Empty(t, to.ask(`"id":1,"op":"write","name":"tags","body":{"remove":["b"]},"session":%q`, failed.Session).Error)

		token = from.ask(socketAdd, 1, "c", "new").Session
		require.JSONEq(t, `{"value":["a","c"]}`, string(to.ask(`"id":1,"op":"watch","name":"tags","session":%q`, token).Update))
	})
}

// The writes of a socket are made in order, but they do not wait for the same token one after another.
func TestASocketRefusesATokenWhoseWritesDoNotArrive(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		eu.comment("first", 1)
		w.awaitTotal(1, us)
		w.cut("eu", "us")
		token, s := eu.apiSocket(0).ask(socketAdd, 1, "lost", "new").Session, us.apiSocket(0)
		began := time.Now()

		for id := 1; id <= 10; id++ {
			s.send(socketAdd, id, "waits", token)
		}

		for range 10 {
			answer := s.next()
			require.Equal(t, []string{"Behind", "not-run", ""}, []string{answer.Error.Name, answer.Error.Fate, answer.Session})
		}

		require.LessOrEqual(t, time.Since(began), 5*time.Second)
		require.Equal(t, "BadRequest", s.ask(socketAdd, 1, "waits", "no token").Error.Name)
		require.Equal(t, "SessionLost", s.ask(`"id":1,"op":"watch","name":"tags","session":"lost"`).Error.Name)
		require.JSONEq(t, `[]`, string(s.ask(`"id":1,"op":"read","name":"tags","session":"new"`).Result))
	})
}

func TestARequestWaitsForEachOfItsTokensAsLongAsItPrefers(t *testing.T) {
	simulated(t, "eu us", func(t *testing.T, w *world) {
		eu, us := w.start("eu", 1), w.start("us", 1)
		older := eu.tokenOf(0, `{"add": ["x"]}`, "new")
		us.tokenOf(0, `{"add": ["y"]}`, older+", new")
		w.cut("eu", "us")

		newer := eu.tokenOf(0, `{"add": ["z"]}`, "new")
		for prefer, longest := range map[string]time.Duration{"": 3 * time.Second, "respond-async, wait=1": time.Second, "wait=60": 3 * time.Second} {
			began := time.Now()
			answer := us.request(0, http.MethodGet, "/variables/tags", "", sessionHeader, newer+","+older, "Prefer", prefer)
			require.Equal(t, http.StatusServiceUnavailable, answer.Code, answer.Body)
			require.InDelta(t, longest.Seconds(), time.Since(began).Seconds(), 0.5, "Prefer: %s", prefer)
		}
	})
}

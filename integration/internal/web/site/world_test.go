package site

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/internal/web"
)

// world is a cluster under simulated time, with an HTTP server in memory before each silo.
type world struct {
	*graintest.Cluster
	t         *testing.T
	server    *http.Server // the last one
	signedOut atomic.Value // a principal whose login is refused
}

func simulate(t *testing.T, config graintest.Config, test func(*testing.T, *world)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		if config.Grains == nil {
			config.Grains, config.Rules = web.Grains(), web.Rules()
		}
		test(t, &world{Cluster: graintest.StartWith(t, config), t: t})
	})
}

func (w *world) who(r *http.Request) (string, error) {
	user, err := Who(r)
	if w.signedOut.Load() == user {
		err = fmt.Errorf("%s has signed out", user)
	}
	return user, err
}

// metrics returns what Prometheus reads at a silo.
func (w *world) metrics(i int) string {
	out := httptest.NewRecorder()
	w.Silo(i).Handler().ServeHTTP(out, httptest.NewRequest("GET", "/metrics", nil))
	return out.Body.String()
}

// pipes is a listener whose connections have no buffer.
type pipes struct {
	context.Context
	stop  func()
	test  context.Context
	conns chan net.Conn
}

func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.Done():
		return nil, net.ErrClosed
	}
}

func (p pipes) Close() error {
	p.stop()
	return nil
}

func (pipes) Addr() net.Addr { return &net.TCPAddr{} }

func (p pipes) dial(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	context.AfterFunc(p.test, func() { near.Close() })

	select {
	case p.conns <- far:
	case <-p.Done():
	}

	return near, nil
}

// user is a client of one silo.
type user struct {
	t      *testing.T
	ctx    context.Context
	client *http.Client
	header http.Header
}

func (w *world) at(i int) user { return w.serve(i, silo.APIConfig{Serve: []string{"*"}}) }

// serve returns alice at a new handler.
func (w *world) serve(i int, config silo.APIConfig) user {
	open, stop := context.WithCancel(w.t.Context())
	listener := pipes{open, stop, w.t.Context(), make(chan net.Conn)}

	// Subscriptions must outlast this timeout.
	w.server = &http.Server{Handler: http.StripPrefix("/api", w.Silo(i).API(w.who, config)), ReadTimeout: 20 * time.Second, IdleTimeout: -1}
	go w.server.Serve(listener)
	return user{w.t, w.t.Context(), &http.Client{Transport: &http.Transport{DialContext: listener.dial}}, http.Header{}}.as("alice")
}

func (u user) with(header, value string) user {
	u.header = u.header.Clone()
	u.header.Set(header, value)
	return u
}

func (u user) as(name string) user { return u.with("Authorization", "Bearer "+name) }
func (u user) key(key string) user { return u.with("Idempotency-Key", key) }

// open sends a request such as `POST /path {"a": 1}`.
func (u user) open(line string) (*http.Response, error) {
	parts := append(strings.SplitN(line, " ", 3), "")
	r, err := http.NewRequestWithContext(u.ctx, parts[0], "http://silo.test/api"+parts[1], strings.NewReader(parts[2]))
	if err != nil {
		return nil, err
	}

	r.Header = u.header
	return u.client.Do(r)
}

type problem struct {
	Name, Fate, Field, Step, ID, Detail, Reason string
	Data                                        json.RawMessage
	Retry                                       bool
}

func (p problem) String() string {
	return strings.Join(strings.Fields(fmt.Sprintln(p.Name, p.Fate, p.Field, p.Step, string(p.Data))), " ")
}

// answer has a response in short: the status, and the body or the problem.
type answer struct {
	short   string
	problem problem
	header  http.Header
}

func (u user) ask(line string) (a answer) {
	r, err := u.open(line)
	if err != nil {
		return answer{short: err.Error()}
	}
	defer r.Body.Close()

	body, _ := io.ReadAll(r.Body)
	if r.Header.Get("Content-Type") == "application/problem+json" && json.Unmarshal(body, &a.problem) == nil {
		body = []byte(a.problem.String())
	}

	a.short = strings.TrimSpace(fmt.Sprintf("%d %s", r.StatusCode, body))
	a.header = r.Header
	return a
}

// does runs lines of the form "request => answer", and returns the last answer.
func (u user) does(script string) (last answer) {
	u.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		request, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		last = u.ask(request)
		if last.short != want {
			u.t.Errorf("%.200s\n got: %.500s\nwant: %.500s\n%s", request, last.short, want, last.problem.Detail)
		}
	}

	return last
}

// events reads server-sent events.
type events struct {
	io.Closer
	t     *testing.T
	lines *bufio.Scanner
	id    string
}

func (u user) listen(line string) *events {
	u.t.Helper()
	r, err := u.with("Accept", "text/event-stream").open(line)
	require.NoError(u.t, err)
	require.Equal(u.t, "text/event-stream", r.Header.Get("Content-Type"), r.Status)
	return &events{Closer: r.Body, t: u.t, lines: bufio.NewScanner(r.Body)}
}

// next returns the data of an event, "end", or the name of a problem.
func (e *events) next() string {
	defer time.AfterFunc(time.Minute, func() { e.Close() }).Stop()

	for name := ""; e.lines.Scan(); {
		var p problem
		switch field, value, _ := strings.Cut(e.lines.Text(), ": "); {
		case field == "id":
			e.id = value
		case field == "event":
			name = value
		case field != "data":
		case name == "":
			return value
		case name == "problem" && json.Unmarshal([]byte(value), &p) == nil:
			return p.Name
		default:
			return name
		}
	}

	return "closed"
}

func (e *events) gets(all ...string) {
	e.t.Helper()
	for _, want := range all {
		require.Equal(e.t, want, e.next())
	}
}

// socket is a WebSocket that takes all that comes, as a browser's does.
type socket struct {
	t        *testing.T
	conn     *websocket.Conn
	messages chan string
}

func (u user) dial() *socket {
	conn, _, err := websocket.Dial(u.ctx, "ws://silo.test/api/socket", &websocket.DialOptions{HTTPClient: u.client, HTTPHeader: u.header})
	require.NoError(u.t, err)
	s := &socket{u.t, conn, make(chan string, 4096)}
	go func() {
		defer conn.CloseNow()
		defer close(s.messages)

		for {
			_, message, err := conn.Read(u.ctx)
			if err != nil {
				return
			}
			s.messages <- string(message)
		}
	}()

	return s
}

func (u user) socket(token string) *socket {
	s := u.dial()
	s.send(`{"op":"hello","version":1,"token":%q}`, token)
	require.Contains(u.t, s.next(), `{"op":"welcome","principal":"`+token)
	return s
}

func (s *socket) send(format string, args ...any) {
	require.NoError(s.t, s.conn.Write(s.t.Context(), websocket.MessageText, fmt.Appendf(nil, format, args...)))
}

// next returns a message; of an error only its id, which is 0 for a bye, and its problem.
func (s *socket) next() string {
	select {
	case message := <-s.messages:
		var m struct {
			ID    int
			Error *problem
		}
		if json.Unmarshal([]byte(message), &m) == nil && m.Error != nil {
			return fmt.Sprint(m.ID, " ", m.Error)
		}

		return message
	case <-time.After(20 * time.Second):
		return "nothing"
	}
}

// does sends the lines that begin with ">", and expects the others.
func (s *socket) does(script string) {
	s.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		if message, sends := strings.CutPrefix(strings.TrimSpace(line), "> "); sends {
			s.send("%s", message)
		} else {
			require.Equal(s.t, message, s.next())
		}
	}
}

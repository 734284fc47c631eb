package login

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coder/websocket"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/login/internal/desks"
	"github.com/martinelli-go/martinelli/cluster/login/logintest"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
)

const issuer, audience = "https://login.example", "shop"

var (
	quiet = slog.New(slog.DiscardHandler)
	ada   = logintest.User{Name: "Ada", Email: "ada@example.org", Roles: []string{"sales", "admin"}}
	bob   = logintest.User{Name: "Bob"}
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// site is a cluster under simulated time, with a provider and a Login at each silo.
type site struct {
	*testing.T
	*graintest.Cluster
	provider *logintest.Provider
	logins   []*Login
	apis     []http.Handler
	// imitation is the provider of the last call of imitate.
	imitation *logintest.Provider

	down, hangs atomic.Bool
	fetches     atomic.Int64
}

func simulate(t *testing.T, c graintest.Config, test func(s *site)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c.Grains, c.Streams = slices.Concat(desks.Grains(), Grains()), stream.NewMemory()
		s := &site{T: t, Cluster: graintest.StartWith(t, c), provider: must(logintest.New(logintest.Config{Issuer: issuer}))}
		t.Cleanup(func() { time.Sleep(fetchTimeout) }) // A fetch may hang.

		for i := range max(c.Silos, 1) {
			l := must(New(s.Silo(i), Config{Issuer: issuer, Audience: audience, Client: &http.Client{Transport: s}}))
			s.logins, s.apis = append(s.logins, l), append(s.apis, s.Silo(i).API(l.Who, silo.APIConfig{Serve: []string{"*"}, Prefix: "user:"}))
		}

		test(s)
	})
}

// RoundTrip is the network between the silos and the provider.
func (s *site) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.URL.Path, "openid-configuration") {
		s.fetches.Add(1)
	}
	if s.hangs.Load() {
		<-r.Context().Done()
	}

	if s.down.Load() || s.hangs.Load() {
		return nil, errors.New("no route to the provider")
	}

	return s.provider.Client().Transport.RoundTrip(r)
}

// token returns one that is newer than all before.
func (s *site) token(u logintest.User) string {
	time.Sleep(time.Second)
	return s.provider.Token(audience, u)
}

// ask returns the status and the body of an answer. A request that lasts is ended after a minute.
func (s *site) ask(h http.Handler, token, method, path, body string, headers ...string) (int, string) {
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute)
	defer cancel()

	r := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	w := httptest.NewRecorder()
	r.Header.Set("Authorization", "Bearer "+token)

	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}

	h.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// caller returns the status of a call by HTTP, and whom the grain has seen.
func (s *site) caller(api http.Handler, token string) (status int, caller string) {
	status, body := s.ask(api, token, "POST", "/grains/desks.Desk/front/Caller", "{}")
	if status == http.StatusOK {
		require.NoError(s, json.Unmarshal([]byte(body), &caller))
	}
	return status, caller
}

func (s *site) status(token string) int {
	status, _ := s.caller(s.apis[0], token)
	return status
}

// principal returns what a silo tells the page.
func (s *site) principal(at int, token string) string {
	status, body := s.ask(s.logins[at], token, "GET", "/login/user", "")
	require.Equal(s, http.StatusOK, status, body)
	var user struct{ Principal string }
	require.NoError(s, json.Unmarshal([]byte(body), &user))
	return user.Principal
}

func (s *site) metrics(at int) string {
	_, body := s.ask(s.Silo(at).Handler(), "", "GET", "/metrics", "")
	return body
}

// position returns that of the ledger at the first silo.
func (s *site) position() int {
	return must(strconv.Atoi(regexp.MustCompile(`martinelli_log_position\{log="ledger[^"]*"\} (\d+)`).FindStringSubmatch(s.metrics(0))[1]))
}

// pipes is a listener in memory.
type pipes struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{} }

// socket is a WebSocket of Silo.API.
type socket struct {
	*websocket.Conn
	s *site
}

// serve returns a client whose connections all lead to a handler.
func (s *site) serve(h http.Handler) *http.Client {
	l := &pipes{conns: make(chan net.Conn), closed: make(chan struct{})}
	server := &http.Server{Handler: h}
	go func() { _ = server.Serve(l) }()
	s.Cleanup(func() { _ = server.Close() })

	return &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		select {
		case l.conns <- far:
			return near, nil
		case <-l.closed:
			return nil, net.ErrClosed
		}
	}}}
}

// socket opens one, and returns the answer to its hello.
func (s *site) socket(api http.Handler, token string) (socket, string) {
	conn, _, err := websocket.Dial(s.Context(), "ws://localhost/socket", &websocket.DialOptions{HTTPClient: s.serve(api)})
	require.NoError(s, err)
	s.Cleanup(func() { _ = conn.CloseNow() })
	ws := socket{conn, s}
	ws.send(`{"op":"hello","version":1,"token":"` + token + `"}`)

	return ws, ws.next()
}

func (ws socket) send(message string) {
	require.NoError(ws.s, ws.Write(ws.s.Context(), websocket.MessageText, []byte(message)))
}

func (ws socket) next() string {
	_, message, err := ws.Read(ws.s.Context())
	require.NoError(ws.s, err)
	return string(message)
}

// wallet has the present token of a client.
type wallet struct{ atomic.Pointer[string] }

func holding(token string) *wallet {
	w := new(wallet)
	w.Store(&token)
	return w
}

func (w *wallet) token(context.Context) (string, error) { return *w.Load(), nil }

// client returns a client with a session at the first silo.
func (s *site) client(w *wallet, c silo.EdgeConfig) *cluster.Client {
	edges := s.serve(s.Silo(0).Edges(s.logins[0].Who, c))
	client := must(cluster.Connect(s.Context(), cluster.Config{
		Silos:      "ws://localhost/edge",
		HTTPClient: edges,
		Token:      w.token,
		Grains:     desks.Shared(),
		Logger:     quiet,
	}))
	s.Cleanup(func() { _ = client.Close() })

	return client
}

// device is one with friends, which connects to the first silo.
type device struct {
	*edge.Node
	s     *site
	user  logintest.User
	store *store.Memory
}

func (s *site) device(u logintest.User) *device {
	d := &device{s: s, user: u, store: store.NewMemory()}
	d.open(true)
	s.Cleanup(func() { _ = d.Close() })
	return d
}

func (d *device) open(online bool) {
	d.Node = must(edge.Open(d.s.Context(), edge.Config{
		Grains: desks.Shared(), Store: d.store, Sync: "wss://silo/edge", Logger: quiet, Friends: friends.Enable(friends.Config{}),
		Token: func(context.Context) (string, error) { return d.s.provider.Token(audience, d.user), nil },
		Dial: func(context.Context, string) (session.Conn, error) {
			if !online {
				return nil, errors.New("the device is offline")
			}
			return d.s.Silo(0).EdgePipeWith(d.s.logins[0].Who), nil
		},
	}))
}

// restart closes the device unless it is closed, and opens it.
func (d *device) restart(online bool) {
	_ = d.Close()
	require.NoError(d.s, d.store.Open())
	d.open(online)
}

// serving returns a client all of whose requests a function answers.
func serving(h http.HandlerFunc) *http.Client { return &http.Client{Transport: answering(h)} }

type answering http.HandlerFunc

func (a answering) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	a(w, r)
	return w.Result(), nil
}

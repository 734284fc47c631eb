package sessions

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/remote"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

const patience, tick = 30 * time.Second, 5 * time.Millisecond

var quiet = slog.New(slog.DiscardHandler)

// fixture is silos in this process, each with an HTTP server on a loopback port.
type fixture struct {
	t     *testing.T
	ctx   context.Context
	silos []*silo.Silo
	urls  []string
	probe atomic.Pointer[Probe]

	way     way // of its clients
	network *silo.Network
	ports   int // that clients have taken
}

// byToken takes the token for the principal.
func byToken(r *http.Request) (string, error) {
	principal, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok || principal == "expired" {
		return "", errors.New("no valid token")
	}
	return principal, nil
}

func token(s string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return s, nil }
}

func shared() []grains.Kind { return slices.Concat(Shared(), bank.Shared()) }

func start(t *testing.T, n int, config silo.Config) *fixture {
	return startOn(t, silo.NewNetwork(), n, config)
}

func startOn(t *testing.T, network *silo.Network, n int, config silo.Config) *fixture {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	f := &fixture{t: t, ctx: ctx, network: network}
	config.Network = network
	config.Logger = quiet

	config.Grains = slices.Concat(bank.Grains(), Grains(func(ctx context.Context, method string) {
		if probe := f.probe.Load(); probe != nil {
			(*probe)(ctx, method)
		}
	}))

	all, err := rig.Start(ctx, n, config)
	require.NoError(t, err)
	f.silos = all.Silos
	for _, s := range f.silos {
		t.Cleanup(func() { _ = s.Stop(t.Context()) }) // That has ended: nobody waits for grains to move.
		f.urls = append(f.urls, f.serve(s.Edges(byToken)))
	}

	c, err := cluster.Connect(ctx, cluster.Config{Silos: all.Configs[0].Join, Network: config.Network.Messages, Logger: quiet})
	require.NoError(t, err)
	defer c.Close()

	require.Eventually(t, func() bool { return len(c.View().Living()) == n && c.View().Settled() }, patience, tick)
	return f
}

// way is how a client connects.
type way int

const (
	byWebSocket way = iota
	byPort
)

// bothWays runs a test with clients by WebSocket, and with clients by port.
func bothWays(t *testing.T, test func(*testing.T, way)) {
	for w, name := range []string{byWebSocket: "WebSocket", byPort: "port"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, way(w))
		})
	}
}

func (w way) start(t *testing.T, n int, config silo.Config) *fixture {
	f := start(t, n, config)
	f.way = w
	return f
}

// withLedgers runs a test with one ledger, and with several.
func withLedgers(t *testing.T, test func(t *testing.T, ledgers int)) {
	t.Parallel()
	for _, ledgers := range []int{1, 3} {
		t.Run(fmt.Sprint("ledgers=", ledgers), func(t *testing.T) {
			t.Parallel()
			test(t, ledgers)
		})
	}
}

// serve returns the URL of a handler.
func (f *fixture) serve(h http.Handler) string {
	server := httptest.NewServer(h)
	f.t.Cleanup(server.Close)
	return "ws" + strings.TrimPrefix(server.URL, "http")
}

// once does something the next time that a method has done its work.
func (f *fixture) once(method string, do func()) {
	var done atomic.Bool
	f.probe.Store(new(Probe(func(_ context.Context, called string) {
		if called == method && !done.Swap(true) {
			do()
		}
	})))
}

// connect returns a client. One by port ignores the URLs: it reaches all silos.
func (f *fixture) connect(principal string, urls ...string) *cluster.Client {
	config := cluster.Config{Silos: strings.Join(urls, ","), Token: token(principal)}
	if f.way == byPort {
		f.ports++
		config = cluster.Config{Silos: f.silos[0].Addr(), Listen: f.lastPort(), Network: f.network.Messages}
		config.Network.Certify(config.Listen, principal)
	}

	config.Grains = shared()
	config.Logger = quiet
	c, err := cluster.Connect(f.ctx, config)
	require.NoError(f.t, err)
	f.t.Cleanup(func() { assert.NoError(f.t, c.Close()) })

	return c
}

func (f *fixture) lastPort() string { return fmt.Sprint("client:", f.ports) }

// roamer is a client whose link can be cut. Each session is with the next of its silos.
type roamer struct {
	wire.AtCaller
	cut func()

	// The rest is for a client by WebSocket.
	link *remote.Link
	conn atomic.Pointer[session.Conn]
	lost chan struct{}
	// losesAnswer is asked about each frame that leaves. If it says so, the link is cut when the next one arrives.
	losesAnswer atomic.Pointer[func([]byte) bool]
	doomed      atomic.Bool
}

type watched struct {
	session.Conn
	of *roamer
}

func (w watched) Write(ctx context.Context, b []byte) error {
	if f := w.of.losesAnswer.Load(); f != nil && (*f)(b) {
		w.of.doomed.Store(true)
	}
	return w.Conn.Write(ctx, b)
}

func (w watched) Read(ctx context.Context) ([]byte, error) {
	b, err := w.Conn.Read(ctx)
	if w.of.doomed.Swap(false) {
		return nil, errors.New("the link is cut")
	}
	return b, err
}

func (f *fixture) roam(principal string, urls ...string) *roamer {
	if f.way == byPort {
		c := f.connect(principal)
		addr := f.lastPort()
		return &roamer{AtCaller: wire.NewCaller(wire.Of(c)), cut: func() {
			for _, s := range f.silos {
				f.network.Messages.Reset(addr, s.Addr())
			}
		}}
	}

	r := &roamer{lost: make(chan struct{}, 1)}
	r.cut = func() { _ = (*r.conn.Load()).Close() }
	kinds := map[string]wire.Kind{}
	for _, k := range shared() {
		kinds[k.Name()] = k
	}

	dials := 0
	var err error
	r.link, err = remote.Keep(remote.Config{
		URLs: urls[0], Token: token(principal), Kinds: kinds, Patience: patience, ObserversLost: func() { r.lost <- struct{}{} },
		Dial: func(ctx context.Context, _ string) (session.Conn, error) {
			c, err := session.Dial(ctx, urls[dials%len(urls)])
			dials++
			r.conn.Store(&c)
			return watched{c, r}, err
		},
	})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { assert.NoError(f.t, r.link.Close()) })
	require.NoError(f.t, r.link.Await(f.ctx))

	r.AtCaller = wire.NewCaller(r.link.Engine())
	return r
}

// bare is a session without an engine, for requests that no engine makes.
type bare struct {
	*session.Session
	*fixture
}

func (f *fixture) bare(principal, url string) bare {
	c, err := session.Dial(f.ctx, url)
	require.NoError(f.t, err)
	_, err = session.Greet(f.ctx, c, session.Hello{Token: principal})
	require.NoError(f.t, err)
	s := session.New(c, session.Config{})
	s.Start()
	f.t.Cleanup(func() { s.Close(nil) })

	return bare{s, f}
}

func (b bare) ask(service session.Service, r protocol.Request) (*protocol.Reply, error) {
	answer, err := b.Request(b.ctx, service, session.Calls, r.Append(nil))
	if err != nil {
		return nil, err
	}

	reply, err := protocol.DecodeReply(answer)
	require.NoError(b.t, err)
	return reply, reply.Error
}

// must is the value of a call that has to succeed.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

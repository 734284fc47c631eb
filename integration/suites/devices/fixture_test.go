package devices

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

const patience, tick = 30 * time.Second, 5 * time.Millisecond

var quiet = slog.New(slog.DiscardHandler)

// fixture is silos in this process, each with an HTTP server on a loopback port.
type fixture struct {
	t       *testing.T
	ctx     context.Context
	network *silo.Network
	silos   []*silo.Silo
	urls    []string
}

func byToken(r *http.Request) (string, error) {
	principal, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok || principal == "stranger" {
		return "", errors.New("no such user")
	}
	return principal, nil
}

func address(i int) string { return fmt.Sprintf("silo-%d:7000", i) }

func start(t *testing.T, n int, config silo.Config, edges ...silo.EdgeConfig) *fixture {
	f := startSilos(t, n, config)
	for _, s := range f.silos {
		server := httptest.NewServer(s.Edges(byToken, edges...))
		t.Cleanup(server.Close)
		f.urls = append(f.urls, "ws"+strings.TrimPrefix(server.URL, "http"))
	}

	return f
}

// startSilos is start without the servers.
func startSilos(t *testing.T, n int, config silo.Config) *fixture {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	t.Cleanup(cancel)
	config.Logger = quiet

	if config.Grains == nil {
		config.Grains = Grains()
	}

	c, err := rig.Start(ctx, n, config)
	require.NoError(t, err)
	f := &fixture{t: t, ctx: ctx, network: c.Network, silos: c.Silos}
	for _, s := range f.silos {
		t.Cleanup(func() { _ = s.Stop(t.Context()) }) // that has ended: nobody waits for grains to move
	}

	return f
}

// radio is a device's link, which can be cut.
type radio struct {
	off, deaf atomic.Bool // deaf: the link is cut when the next large frame arrives
	lost      atomic.Int32
	mu        sync.Mutex
	conn      session.Conn
}

func (r *radio) dial(ctx context.Context, url string) (session.Conn, error) {
	c, err := session.Dial(ctx, url)
	r.mu.Lock()
	defer r.mu.Unlock()

	if err == nil && r.off.Load() {
		return nil, errors.Join(errors.New("no signal"), c.Close())
	}
	if err != nil {
		return nil, err
	}

	r.conn = c
	return heard{c, r}, nil
}

func (r *radio) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.off.Store(true)
	if r.conn != nil {
		_ = r.conn.Close()
	}
}

type heard struct {
	session.Conn
	by *radio
}

// Read loses the answer to a push, which names the variable.
func (h heard) Read(ctx context.Context) ([]byte, error) {
	b, err := h.Conn.Read(ctx)
	if h.by.deaf.Load() && strings.Contains(string(b), "clicks") {
		h.by.cut()
		h.by.lost.Add(1)
		return nil, errors.New("no signal")
	}

	return b, err
}

// phone is a node with its radio.
type phone struct {
	*edge.Node
	*radio
	f      *fixture
	config edge.Config
}

// phone opens a node of a user at the first silo. It is online when phone returns, unless its radio is off.
func (f *fixture) phone(user string, change ...func(*edge.Config, *radio)) *phone {
	p := &phone{radio: &radio{}, f: f}
	p.config = edge.Config{
		Grains: Shared(), Dir: f.t.TempDir(), Sync: f.urls[0], Dial: p.dial,
		Token: func(context.Context) (string, error) { return user, nil },
	}

	for _, c := range change {
		c(&p.config, p.radio)
	}

	p.open()
	return p
}

func offline(_ *edge.Config, r *radio) { r.off.Store(true) }

func (p *phone) open() {
	n, err := edge.Open(p.f.ctx, p.config)
	require.NoError(p.f.t, err)
	p.Node = n
	p.f.t.Cleanup(func() { assert.NoError(p.f.t, n.Close()) })
}

func (p *phone) restart() {
	require.NoError(p.f.t, p.Close())
	p.open()
}

// leave cuts the link, and waits until the node has noticed.
func (p *phone) leave() {
	p.cut()
	p.until(func(s edge.Status) bool { return !s.Online() })
}

// back restores the link, and waits until all changes have arrived.
func (p *phone) back() {
	p.deaf.Store(false)
	p.off.Store(false)
	p.until(edge.Status.Online)
	require.NoError(p.f.t, p.Flush(p.f.ctx))
}

func (p *phone) until(that func(edge.Status) bool) {
	p.f.t.Helper()
	for s := range p.Watch(p.f.ctx) {
		if that(s) {
			return
		}
	}

	p.f.t.Fatalf("the status stays %+v", p.Status())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// shows waits until a set has exactly some elements.
func (f *fixture) shows(set *variable.SetHandle[string], elements ...string) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(t *assert.CollectT) {
		all, err := set.All(f.ctx)
		require.NoError(t, err)
		require.ElementsMatch(t, elements, slices.Collect(all))
	}, patience, tick)
}

// counts waits until a counter has a value.
func (f *fixture) counts(counter *variable.CounterHandle, want int64) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(t *assert.CollectT) {
		n, err := counter.Value(f.ctx)
		require.NoError(t, err)
		require.Equal(t, want, n)
	}, patience, tick)
}

func (f *fixture) now(set *variable.SetHandle[string]) []string {
	return slices.Sorted(must(set.All(f.ctx)))
}

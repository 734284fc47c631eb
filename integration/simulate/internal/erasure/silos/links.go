package silos

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/model"
)

// links is the network between the regions. It carries real HTTP over pipes.
type links struct {
	mu    sync.Mutex
	cuts  map[link]int // counts the overlapping faults
	conns map[link][]net.Conn
}

// link is the direction in which one region fetches the writes of another.
type link struct{ receiver, sender string }

// cut breaks the connections of a link, and refuses new ones until heal is called.
func (l *links) cut(one link) (heal func()) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.cuts[one]++
	for _, conn := range l.conns[one] {
		conn.Close()
	}
	delete(l.conns, one)

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()

		l.cuts[one]--
	}
}

// connect returns the two ends of a new connection. ok is false if the link is cut.
func (l *links) connect(one link) (near, far net.Conn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.cuts[one] > 0 {
		return nil, nil, false
	}

	near, far = net.Pipe()
	l.conns[one] = append(l.conns[one], near)

	return near, far, true
}

// regionSettings links a process with the regions that are known at its start. It returns nil if there are no others.
func (p *process) regionSettings() *silo.Region {
	w := p.node.w
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(w.names) < 2 || !slices.Contains(w.names, p.node.region.name) {
		return nil
	}

	addresses := map[string]string{}
	for _, name := range w.names {
		addresses[name] = "https://" + name
	}

	return &silo.Region{
		Name: p.node.region.name, Addresses: addresses, Secrets: []string{"the secret of all simulated regions"},
		LogBytes: w.logBytes(), Transport: &http.Transport{DialTLSContext: p.dialRegion},
	}
}

// dialRegion connects to any silo of a region that serves, as through a load balancer.
func (p *process) dialRegion(_ context.Context, _, addr string) (net.Conn, error) {
	w := p.node.w
	name := strings.TrimSuffix(addr, ":443")

	regions := w.allRegions()
	i := slices.IndexFunc(regions, func(r *region) bool { return r.name == name })
	if i < 0 || p.life.Err() != nil {
		return nil, syscall.ECONNREFUSED
	}

	target, err := regions[i].anySilo()
	if err != nil {
		return nil, err
	}

	near, far, ok := w.links.connect(link{receiver: p.node.region.name, sender: name})
	if !ok {
		return nil, syscall.ECONNREFUSED
	}
	context.AfterFunc(p.life, func() { near.Close() })
	context.AfterFunc(target.life, func() { far.Close() })

	// Serve returns when the listener has no second connection, and the first goes on.
	err = http.Serve(&oneConnection{conn: slowConn{far, w.millis("link-ms")}}, target.silo.RegionHandler())
	if !errors.Is(err, net.ErrClosed) {
		return nil, err
	}

	return near, nil
}

// slowConn delays each write by a random time.
type slowConn struct {
	net.Conn
	longest time.Duration
}

func (c slowConn) Write(b []byte) (int, error) {
	time.Sleep(model.UpTo(c.longest))

	return c.Conn.Write(b)
}

// oneConnection is a net.Listener that accepts one connection.
type oneConnection struct {
	conn     net.Conn
	accepted bool
}

func (l *oneConnection) Accept() (net.Conn, error) {
	if l.accepted {
		return nil, net.ErrClosed
	}
	l.accepted = true

	return l.conn, nil
}

func (l *oneConnection) Close() error   { return nil }
func (l *oneConnection) Addr() net.Addr { return l.conn.LocalAddr() }

// logBytes returns Region.LogBytes, which must hold what is written during a transfer of states. The deletion of accounts is
// retried every second here, and each retry writes to the log. With less room, a region would begin one transfer after another.
func (w *world) logBytes() int {
	if w.plan.On("delete-account") {
		return 4 * w.plan.Value("log-bytes")
	}

	return w.plan.Value("log-bytes")
}

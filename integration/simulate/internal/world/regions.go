package world

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"

	"github.com/martinelli-go/martinelli/cluster/silo"
)

// regionLinks is the network between the sites. It carries real HTTP over pipes.
type regionLinks struct {
	cutOff atomic.Pointer[site] // may be nil
	conns  list[net.Conn]
}

// isolate cuts a site off, and breaks all connections. Nil heals.
func (r *regionLinks) isolate(s *site) {
	r.cutOff.Store(s)
	for _, conn := range r.conns.all() {
		conn.Close()
	}
}

// region returns the setting that links a process with the other sites.
func (s *site) region(p *process) *silo.Region {
	addresses, byHost := map[string]string{}, map[string]*site{}
	for _, other := range s.w.sites {
		addresses[other.name], byHost[other.name+":443"] = "https://"+other.name, other
	}
	dial := func(_ context.Context, _, addr string) (net.Conn, error) { return s.dialRegion(p, byHost[addr]) }
	return &silo.Region{
		Name: s.name, Addresses: addresses, Secrets: []string{"the secret of all simulated regions"},
		LogBytes: s.w.plan.Value("region-log"), Transport: &http.Transport{DialTLSContext: dial},
	}
}

// dialRegion connects to any silo of a site that serves, as through a load balancer.
func (s *site) dialRegion(from *process, to *site) (net.Conn, error) {
	links, silos := &s.w.regionLinks, to.serving()
	if cutOff := links.cutOff.Load(); cutOff == s || cutOff == to || len(silos) == 0 || from.connected.Err() != nil {
		return nil, syscall.ECONNREFUSED
	}
	target := pick(silos...)
	near, far := net.Pipe()
	links.conns.add(near)
	context.AfterFunc(from.connected, func() { near.Close() })
	context.AfterFunc(target.connected, func() { far.Close() })
	// Serve returns when the listener has no second connection, and the first goes on.
	if err := http.Serve(&oneConnection{conn: far}, target.silo.RegionHandler()); !errors.Is(err, net.ErrClosed) {
		return nil, err
	}
	return near, nil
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

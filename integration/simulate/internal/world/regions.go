package world

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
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

// addRegions adds the sites that are linked with the main one. It does not start them.
func (w *world) addRegions() {
	w.sites = append(w.sites, w.newSite("b", pick(1, 1, 3)))
	if oneIn(2) {
		w.sites = append(w.sites, w.newSite("c", 1))
	}

	w.regions = slices.Clone(w.sites)
	if w.plan.On("late-region") {
		w.late = w.newSite("d", pick(1, 1, 3))
		w.regions = append(w.regions, w.late)
	}

	if w.plan.On("logins") {
		w.provider = w.newProvider()
	}

	if w.plan.On("region-builds") {
		for _, s := range w.sites {
			s.setBuild(firstBuild)
			if s.newerBuild() == secondBuild && oneIn(2) { // A conflict begins after the regions have met.
				s.setBuild(secondBuild)
			}
		}
	}
}

// inRegions reports whether the plan has regions, and a part of their workload.
func (w *world) inRegions(part string) bool { return w.plan.On("regions") && w.plan.On(part) }

// links returns what the status of a site says of the other regions.
func (s *site) links(ctx context.Context) ([]cluster.LinkReport, error) {
	status, err := s.admin.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return nil, err
	}
	if status.Region == nil {
		return nil, fmt.Errorf("the status of %s shows no links", s.name)
	}

	return status.Region.Links, nil
}

// awaitLinks waits until each region has heard from all others.
func (w *world) awaitLinks() {
	for _, s := range w.sites {
		w.eventually("bootstrap", func(ctx context.Context) error {
			links, err := s.links(ctx)
			for _, l := range links {
				if l.State != "works" {
					return fmt.Errorf("in %s, the link from %s is %s: %s", s.name, l.Region, l.State, l.Problem)
				}
			}

			return err
		})
	}

	time.Sleep(3 * time.Second) // Revocations travel from about two seconds after the first contact.
}

// region returns the setting that links a process with the other sites.
func (s *site) region(p *process) *silo.Region {
	addresses := map[string]string{}
	byHost := map[string]*site{}
	for _, other := range s.w.regions {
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
	if err := http.Serve(&oneConnection{conn: slowConn{far, s.w.millis("region-ms")}}, target.silo.RegionHandler()); !errors.Is(err, net.ErrClosed) {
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
	time.Sleep(upTo(c.longest))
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

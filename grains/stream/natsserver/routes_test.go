package natsserver_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/certtest"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// refusals counts the handshakes between servers that a log tells of as failed.
type refusals struct{ atomic.Int64 }

func (r *refusals) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("TLS route handshake error")) {
		r.Add(1)
	}
	return len(b), nil
}

// A silo of another cluster gets the address of one that has stopped. The servers of the first keep dialling it.
func TestTheServersOfTwoClustersStayApart(t *testing.T) {
	t.Parallel()

	ca, err := certtest.New(t.TempDir())
	require.NoError(t, err)
	certified := wire.EventSite{CA: ca.File, SiloName: "silo.example", Secret: "secret"}
	certified.Cert, certified.Key, err = ca.Issue("silo", "silo.example")
	require.NoError(t, err)

	for name, site := range map[string]wire.EventSite{"neither certificates nor a secret": {}, "the same certificates and secret": certified} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			first, second := newCluster(), newCluster()
			first.site = site
			second.site = site
			first.site.Cluster = "first"
			second.site.Cluster = "second"
			a := first.join(t, "a")
			b := first.join(t, "b")
			away := first.join(t, "away")
			first.start(t, b, away)
			var refused refusals
			at := first.site
			at.Store = a.name
			at.Addr = a.addr
			at.Listen = a.addr
			at.Dir = a.dir
			at.Members = first.all
			at.Notes = first
			at.Logger = slog.New(slog.NewTextHandler(&refused, nil))
			log, err := natsserver.New(a.config).Open(at)
			require.NoError(t, err)

			a.log = log
			a.publish(t, "first 1")
			a.isOn(t, 3)
			away.stop(t)

			x, y := second.join(t, "x"), second.join(t, "y")
			x.addr, second.members["x"] = away.addr, away.addr
			before := refused.Load()
			second.start(t, x, y)
			require.Eventually(t, func() bool { return refused.Load() > before+1 }, time.Minute, 50*time.Millisecond)

			y.publish(t, "second 1")
			b.publish(t, "first 2")
			a.reads(t, "first 1", "first 2")
			x.reads(t, "second 1")
		})
	}
}

// earlierServer starts a server as a silo of an earlier release has it, without a secret or certificates. It dials some silos.
func earlierServer(t *testing.T, at *silo, dials ...*silo) *server.Server {
	route := func(s *silo) netip.AddrPort {
		addr := netip.MustParseAddrPort(s.addr)
		return netip.AddrPortFrom(addr.Addr(), addr.Port()+2)
	}

	o := &server.Options{
		ServerName: at.name, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true,
		Cluster: server.ClusterOpts{Name: "martinelli", Host: "127.0.0.1", Port: int(route(at).Port()), PoolSize: -1},
	}

	for _, s := range dials {
		o.Routes = append(o.Routes, &url.URL{Scheme: "nats-route", Host: route(s).String()})
	}

	up, err := server.NewServer(o)
	require.NoError(t, err)
	up.Start()
	t.Cleanup(up.Shutdown)
	require.True(t, up.ReadyForConnections(time.Minute))

	return up
}

// hearing subscribes at a server, and reports whether a message has come that a silo's server was given.
func hearing(t *testing.T, at *server.Server, from *silo) (heard func() bool) {
	listener, err := nats.Connect(at.ClientURL())
	require.NoError(t, err)
	t.Cleanup(listener.Close)
	sub, err := listener.SubscribeSync("hello")
	require.NoError(t, err)
	speaker, err := nats.Connect(from.config.Listen)
	require.NoError(t, err)
	t.Cleanup(speaker.Close)

	return func() bool {
		_ = speaker.Publish("hello", nil) // then nothing is heard
		n, _, _ := sub.Pending()
		return n > 0
	}
}

// A server of an earlier release gets the address of a silo that has stopped, and it dials the others too.
func TestAServerThatNamesNoClusterStaysOut(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	b := c.join(t, "b")
	away := c.join(t, "away")
	c.start(t, a, b, away)
	a.publish(t, "one")
	away.stop(t)
	stranger := earlierServer(t, away, a, b)
	require.Never(t, hearing(t, stranger, a), 3*time.Second, 50*time.Millisecond)
}

// Silos of an earlier release have left the list, and have all stopped.
func TestServersNameTheirClusterWhateverTheListSays(t *testing.T) {
	t.Parallel()

	c := newCluster()
	c.notes[serverSetID] = []byte(`{"epoch":1,"servers":["a","b"]}`)
	a, b := c.join(t, "a"), c.join(t, "b")
	c.start(t, a, b)
	a.publish(t, "one")
	b.reads(t, "one")
	require.True(t, a.names(c.site.Cluster) && b.names(c.site.Cluster))
}

// names reports whether the server of a silo speaks of its cluster on a new route.
func (s *silo) names(cluster string) bool {
	at := netip.MustParseAddrPort(s.addr)
	config := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"martinelli/" + cluster}}
	c, err := tls.DialWithDialer(&net.Dialer{Timeout: 5 * time.Second}, "tcp", netip.AddrPortFrom(at.Addr(), at.Port()+2).String(), config)
	if err != nil {
		return false
	}
	defer c.Close()

	return c.ConnectionState().NegotiatedProtocol != ""
}

// An earlier release has left a restored cluster in a state in which its first silo waits to join servers that were all removed.
func TestASiloThatJoinsNobodyBeginsAnew(t *testing.T) {
	t.Parallel()

	c := newCluster()
	c.notes[serverSetID] = []byte(`{"epoch":1,"servers":["x","y","z","a"],"joining":"a"}`)
	a := c.join(t, "a")
	c.start(t, a)
	a.publish(t, "one")
	require.Contains(t, healthWarnings(a), "have begun empty")
	require.NoError(t, a.log.(wire.Pinger).Ping(context.Background()))
}

func healthWarnings(s *silo) (all string) {
	var f wire.Findings
	s.log.(interface{ Examine(*wire.Findings) }).Examine(&f)

	for _, t := range f.Troubles {
		all += t.What + "\n"
	}

	return all
}

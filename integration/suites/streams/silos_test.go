package streams

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// The death of a silo that keeps events itself loses none that was acknowledged.
func TestServerInSilo(t *testing.T) {
	t.Parallel()

	addr, dir := porttest.Addr(t), t.TempDir()
	s := spawn(t, "silo", addr, dir, "", "")
	c, err := cluster.Connect(t.Context(), cluster.Config{Silos: addr, Grains: market.Shared()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })

	l := begin(t.Context(), c)
	for range 2 {
		l.more(t, 100)
		s.Kill()
		s = spawn(t, "silo", addr, dir, "", "")
	}

	l.more(t, 100)
	l.check(t)
	require.NoError(t, s.Stop())
}

// process is a silo with a server of NATS in it, in a process of its own.
type process struct {
	addr, listen, dir string
	*child.Process
}

func newProcess(t *testing.T) *process {
	port := reserve(t, 4)
	p := &process{addr: fmt.Sprintf("127.0.0.1:%d", port), listen: fmt.Sprintf("127.0.0.1:%d", port+3), dir: t.TempDir()}
	t.Cleanup(func() {
		if p.Process != nil {
			p.Kill()
		}
	})

	return p
}

// start starts processes at once: after the death of all they wait for each other.
func start(t *testing.T, join string, all ...*process) {
	t.Helper()

	errs := make(chan error, len(all))
	for _, p := range all {
		go func() {
			var err error
			p.Process, err = child.Spawn(t.Context(), "silo", p.addr, p.dir, join, p.listen)
			errs <- err
		}()
	}

	for range all {
		require.NoError(t, <-errs)
	}
}

// serves waits until a stream of NATS is on three silos, of which p is one.
func (p *process) serves(t *testing.T, stream string) {
	t.Helper()

	c, err := nats.Connect(p.listen, nats.RetryOnFailedConnect(true), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond))
	require.NoError(t, err)
	defer c.Close()

	js, err := jetstream.New(c)
	require.NoError(t, err)
	var seen string
	defer func() {
		if t.Failed() {
			t.Log(p.addr, "sees", seen)
		}
	}()

	require.Eventually(t, func() bool {
		s, err := js.Stream(t.Context(), stream)
		if err != nil {
			seen = err.Error()
			return false
		}

		about := s.CachedInfo().Cluster
		if about == nil {
			return false
		}

		seen = about.Leader
		current := 1
		mine := about.Leader == c.ConnectedServerName()
		for _, r := range about.Replicas {
			seen += fmt.Sprintf(", %+v", *r)
			if r.Current && !r.Offline {
				current++
				mine = mine || r.Name == c.ConnectedServerName()
			}
		}

		return current == 3 && mine
	}, 2*time.Minute, 100*time.Millisecond, "%s is not on three silos", stream)
}

// A cluster grows from one silo to three. What was acknowledged is there after one was killed, after all were, and after
// one was replaced for good.
func TestServersInSilos(t *testing.T) {
	t.Parallel()
	silos := []*process{newProcess(t), newProcess(t), newProcess(t), newProcess(t)}
	var addrs []string
	for _, p := range silos {
		addrs = append(addrs, p.addr)
	}
	start(t, "", silos[0])
	c, err := cluster.Connect(t.Context(), cluster.Config{Silos: strings.Join(addrs, ","), Grains: market.Shared()})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	l := begin(t.Context(), c)
	l.more(t, 100)
	start(t, addrs[0], silos[1:3]...)
	silos[0].serves(t, "streams_sales")
	l.more(t, 100)

	awaitVoters(t, addrs[0], 3)
	silos[0].Kill() // which had all at first
	l.more(t, 100)
	start(t, strings.Join(addrs[:3], ","), silos[0])
	l.more(t, 100)

	for _, p := range silos[:3] {
		p.Kill()
	}
	start(t, strings.Join(addrs[:3], ","), silos[:3]...)
	l.more(t, 100)

	start(t, strings.Join(addrs[:3], ","), silos[3])
	silos[1].Kill()
	operator, err := cluster.Operate(t.Context(), cluster.Config{Silos: strings.Join(addrs, ",")}, "")
	require.NoError(t, err)
	defer operator.Close()
	require.Eventually(t, func() bool { return operator.Remove(t.Context(), silos[1].addr, false, nil) == nil }, time.Minute, time.Second)
	silos[3].serves(t, "streams_sales")
	awaitVoters(t, addrs[0], 3)
	silos[2].Kill()
	l.more(t, 100)
	l.check(t)
}

// The events cannot move, because another program has the port of the first silo's server.
func TestTheOnlyCopyOfTheEventsIsNotDrained(t *testing.T) {
	t.Parallel()

	first, second := newProcess(t), newProcess(t)
	at := netip.MustParseAddrPort(first.addr)
	taken, err := net.Listen("tcp", netip.AddrPortFrom(at.Addr(), at.Port()+2).String())
	require.NoError(t, err)
	defer taken.Close()

	start(t, "", first)
	c, err := cluster.Connect(t.Context(), cluster.Config{Silos: first.addr, Grains: market.Shared()})
	require.NoError(t, err)
	defer c.Close()

	require.NoError(t, market.Notes.On(c).Publish(t.Context(), "kept"))
	start(t, first.addr, second)
	operator, err := cluster.Operate(t.Context(), cluster.Config{Silos: first.addr}, "")
	require.NoError(t, err)
	defer operator.Close()

	err = operator.Drain(t.Context(), first.addr, nil)
	require.ErrorIs(t, err, cluster.ErrOnlySilo)
	require.ErrorContains(t, err, "the only copy of the events")
}

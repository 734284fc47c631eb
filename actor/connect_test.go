package actor

import (
	"context"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// heldResolver answers 127.0.0.1 when it is closed.
type heldResolver chan struct{}

func (r heldResolver) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	<-r
	return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
}

// slowListener delays the first read of each connection, as a busy process does.
type slowListener struct {
	net.Listener
	delay time.Duration
}

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: conn, wait: sync.OnceFunc(func() { time.Sleep(l.delay) })}, nil
}

type slowConn struct {
	net.Conn
	wait func()
}

func (c *slowConn) Read(b []byte) (int, error) {
	c.wait()
	return c.Conn.Read(b)
}

// namedListener returns a listener, and its address under a name.
func namedListener(t *testing.T) (net.Listener, string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	_, port, err := net.SplitHostPort(l.Addr().String())
	require.NoError(t, err)

	return l, "node.test:" + port
}

func requireAnswer(t *testing.T, from *Node, addr string) {
	t.Helper()
	require.Eventually(t, func() bool {
		_, err := from.Request(t.Context(), addr, echo, nil)
		return err == nil
	}, patience, time.Millisecond)
}

func TestASlowLookupFailsRequestsButNotTheAttempt(t *testing.T) {
	t.Parallel()
	l, addr := namedListener(t)
	testServices(overTCP(t, Config{Listener: l, Advertise: addr}))

	resolver := make(heldResolver)
	n := overTCP(t, Config{DialTimeout: 100 * time.Millisecond})
	n.dialer.Resolver = resolver

	for range 3 {
		_, err := n.Request(t.Context(), addr, echo, nil)
		require.ErrorIs(t, err, ErrNotExecuted)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.ErrorContains(t, err, stepLookup)
	}

	close(resolver)
	requireAnswer(t, n, addr)
}

func TestAReplyWaitsForASlowLookup(t *testing.T) {
	t.Parallel()
	resolver := make(heldResolver)
	server := overTCP(t, Config{DialTimeout: 500 * time.Millisecond})
	server.dialer.Resolver = resolver
	testServices(server)

	l, addr := namedListener(t)
	client := overTCP(t, Config{Listener: l, Advertise: addr, DialTimeout: testDial})

	result := make(chan error, 1) // the goroutine sends once
	go func() {
		_, err := client.Request(t.Context(), server.Addr(), echo, nil)
		result <- err
	}()

	require.Eventually(t, func() bool { return server.transport.(*tcp).link(addr, echo.Channel()).hasWaiting() }, patience, time.Millisecond)
	_, err := server.Request(t.Context(), addr, echo, nil)
	require.ErrorContains(t, err, stepLookup)

	close(resolver)
	require.NoError(t, <-result)
}

// resolverFunc is a function that looks up a host.
type resolverFunc func(host string) ([]netip.Addr, error)

func (f resolverFunc) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	return f(host)
}

// natListener gives its connections another local address than the one that was dialled, as behind NAT.
type natListener struct{ net.Listener }

func (l natListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return natConn{conn}, nil
}

type natConn struct{ net.Conn }

func (natConn) LocalAddr() net.Addr { return &net.TCPAddr{} }

// A silo behind NAT redirects those who dial it by another name. It may have got the last address of that name.
func TestARedirectFromAReusedAddressWaitsForTheLookup(t *testing.T) {
	t.Parallel()

	for name, stillThere := range map[string]bool{"the name is an alias": true, "the name was another silo's": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			l, addr := namedListener(t)
			testServices(overTCP(t, Config{Listener: natListener{l}, Silo: true, Secret: "secret"}))

			var isSlow atomic.Bool
			n := overTCP(t, Config{Silo: true, Secret: "secret", DialTimeout: patience})
			n.dialer.Resolver = resolverFunc(func(host string) ([]netip.Addr, error) {
				if isSlow.Load() {
					time.Sleep(500 * time.Millisecond)
					if !stillThere {
						return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
					}
				}
				return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
			})
			n.Resolve(t.Context(), addr)
			isSlow.Store(true)

			_, err := n.Request(t.Context(), addr, echo, nil)
			if stillThere {
				require.NoError(t, err)
			} else {
				require.ErrorIs(t, err, ErrNotExecuted)
			}
		})
	}
}

func TestTheDeadlineOfAHandshakeGrows(t *testing.T) {
	t.Parallel()
	const timeout = 200 * time.Millisecond

	l, _ := namedListener(t)
	server := overTCP(t, Config{Listener: slowListener{l, 5 * timeout}})
	testServices(server)

	n := overTCP(t, Config{DialTimeout: timeout})
	_, err := n.Request(t.Context(), server.Addr(), echo, nil)
	require.ErrorIs(t, err, ErrNotExecuted)

	requireAnswer(t, n, server.Addr())
}

// Each handshake takes longer than DialTimeout, in both directions, as on machines that all start at once.
func TestManySlowClientsConnectAtOnce(t *testing.T) {
	t.Parallel()
	const clients, delay = 100, 1200 * time.Millisecond

	l, _ := namedListener(t)
	server := overTCP(t, Config{Listener: slowListener{l, delay}})
	testServices(server)

	var all sync.WaitGroup
	for range clients {
		own, _ := namedListener(t)
		client := overTCP(t, Config{Listener: slowListener{own, delay}})
		all.Go(func() { requireAnswer(t, client, server.Addr()) })
	}
	all.Wait()
}

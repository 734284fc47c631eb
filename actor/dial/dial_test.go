package dial

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// nameServer gives one answer for all names.
type nameServer struct {
	mu      sync.Mutex
	delay   time.Duration
	addrs   []netip.Addr
	err     error
	lookups int
}

func (s *nameServer) set(delay time.Duration, err error, ips ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.delay = delay
	s.err = err
	s.addrs = nil
	for _, ip := range ips {
		s.addrs = append(s.addrs, netip.MustParseAddr(ip))
	}
}

func (s *nameServer) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	s.mu.Lock()
	s.lookups++
	delay := s.delay
	addrs := s.addrs
	err := s.err
	s.mu.Unlock()

	time.Sleep(delay)
	return addrs, err
}

var (
	errNoSuchHost = &net.DNSError{Err: "no such host", IsNotFound: true}
	errServer     = &net.DNSError{Err: "server misbehaving", IsTemporary: true}
)

func TestLookup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &nameServer{}
		d := &Dialer{Resolver: server}

		for _, step := range []struct {
			name  string
			delay time.Duration
			err   error
			ips   []string
			want  string // in the addresses or the error
			takes time.Duration
		}{
			{"an attempt gives up", 5 * time.Second, nil, []string{"127.0.0.1"}, "has not answered yet", time.Second},
			{"the next one has its answer", 5 * time.Second, nil, []string{"127.0.0.1"}, "127.0.0.1:7", 0},
			{"the name moves while lookups are slow", 5 * time.Second, nil, []string{"127.0.0.2"}, "127.0.0.1:7", 0},
			{"the next attempt follows it", 0, nil, []string{"127.0.0.2"}, "127.0.0.2:7", 0},
			{"a fast name server is believed at once", time.Millisecond, nil, []string{"127.0.0.3"}, "127.0.0.3:7", time.Millisecond},
			{"it fails", 0, errServer, nil, "127.0.0.3:7", 0},
			{"it falls silent", 10 * time.Second, errServer, nil, "127.0.0.3:7", answerWait},
			{"it is back", 0, nil, []string{"127.0.0.3"}, "127.0.0.3:7", 0},
			{"the name is removed", 0, errNoSuchHost, nil, "no such host", 0},
			{"its address is not reused", 0, errServer, nil, "server misbehaving", 0},
			{"the name returns", 0, nil, []string{"::ffff:127.0.0.4", "::1"}, "[127.0.0.4:7 [::1]:7]", 0},
		} {
			server.set(step.delay, step.err, step.ips...)
			began := time.Now()

			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			target, err := d.Lookup(ctx, "silo.test:7")
			cancel()

			got := fmt.Sprint(err)
			if err == nil {
				got = fmt.Sprint(target.addrs)
			}
			require.Contains(t, got, step.want, step.name)
			require.Equal(t, step.takes, time.Since(began), step.name)

			time.Sleep(time.Minute)
		}
	})
}

func TestConcurrentAttemptsShareALookup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &nameServer{}
		server.set(5*time.Second, nil, "127.0.0.1")
		d := &Dialer{Resolver: server}

		var attempts sync.WaitGroup
		for port := range 100 {
			attempts.Go(func() {
				_, err := d.Lookup(t.Context(), fmt.Sprint("silo.test:", port))
				require.NoError(t, err)
			})
		}
		attempts.Wait()

		_, err := d.Lookup(t.Context(), "127.0.0.1:7")
		require.NoError(t, err)
		require.Equal(t, 1, server.lookups)
	})
}

// listen returns a listener on 127.0.0.1, and its address under a name.
func listen(t *testing.T) (net.Listener, string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })

	return l, fmt.Sprint("silo.test:", l.Addr().(*net.TCPAddr).Port)
}

func connect(t *testing.T, d *Dialer, addr string) (net.Conn, error) {
	target, err := d.Lookup(t.Context(), addr)
	require.NoError(t, err)

	return target.Connect(t.Context(), time.Minute)
}

func TestConnectTriesAllAddresses(t *testing.T) {
	t.Parallel()
	open, _ := listen(t)
	closed, _ := listen(t)
	require.NoError(t, closed.Close())

	conn, err := (&Target{addrs: []string{closed.Addr().String(), open.Addr().String()}}).Connect(t.Context(), time.Minute)
	require.NoError(t, err)
	require.NoError(t, conn.Close())

	conn, err = (&Target{addrs: []string{closed.Addr().String()}}).Connect(t.Context(), time.Minute)
	require.ErrorIs(t, err, syscall.ECONNREFUSED)
	require.Nil(t, conn)
}

// Another node may have the old address of a name, and would accept the connection.
func TestAConnectionToAReusedAddressIsClosedIfTheNameHasMoved(t *testing.T) {
	t.Parallel()
	_, addr := listen(t)
	server := &nameServer{}
	d := &Dialer{Resolver: server}

	server.set(2*answerWait, nil, "127.0.0.1")
	first, err := connect(t, d, addr)
	require.NoError(t, err)
	defer first.Close()

	confirmed, _, _ := d.startLookup("silo.test")
	d.confirm(first.(*net.TCPConn), "silo.test", confirmed)
	require.True(t, isOpen(first.(*net.TCPConn)))

	server.set(2*answerWait, nil, "127.0.0.2")
	stale, err := connect(t, d, addr)
	require.NoError(t, err)

	_, err = stale.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)
	require.False(t, isOpen(stale.(*net.TCPConn)))
}

func TestHandshakeTimeoutsGrow(t *testing.T) {
	t.Parallel()
	var d Dialer
	for _, want := range []time.Duration{2, 4, 8, 8} {
		require.Equal(t, want, d.HandshakeTimeout("a:1", 2))
		d.HandshakeTimedOut("a:1")
	}
	require.EqualValues(t, 2, d.HandshakeTimeout("b:1", 2))

	d.HandshakeSucceeded("a:1")
	require.EqualValues(t, 2, d.HandshakeTimeout("a:1", 2))

	for port := range 2 * maxEntries {
		d.HandshakeTimedOut(fmt.Sprint("a:", port))
	}
	require.Len(t, d.timeouts, maxEntries)
}

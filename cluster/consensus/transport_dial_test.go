package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/actor/dial"
)

// onlyPeer has raft's own transport dial one address.
type onlyPeer raft.ServerAddress

func (p onlyPeer) ServerAddr(raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(p), nil
}

// The leader has found a member that moved, under its old address. The next store at that address never runs.
func TestAMemberThatMovedDoesNotAnswerForTheNextAtItsAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var moved sync.Map
		c := newTrio(t, 3, func(cfg *Config) {
			cfg.Locate = func(store string) string {
				addr, _ := moved.LoadOrStore(store, "")
				return addr.(string)
			}
		})

		l := c.leader()
		f := (l + 1) % 3
		next := Server{ID: "next", Addr: c.servers[f].Addr}
		c.kill(f)
		c.propose(l, "a")
		c.servers[f].Addr = "elsewhere"
		moved.Store(c.servers[f].ID, "elsewhere")
		c.start(f)
		require.NoError(t, c.groups[f].WaitApplied(within(t, patienceOfTests), 1))

		time.Sleep(time.Second) // heartbeats leave a connection in the pool
		c.change(func(ctx context.Context, g *Group, at uint64) error { return g.Add(ctx, c.servers[f], at) })
		time.Sleep(time.Second)
		g := c.groups[l]
		_, err := g.sendHeartbeat(raft.ServerID(next.ID), raft.ServerAddress(next.Addr), g.raft.CurrentTerm())
		require.Error(t, err)
	})
}

// slowResolver answers 127.0.0.1 after a delay.
type slowResolver time.Duration

func (r slowResolver) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	time.Sleep(time.Duration(r))
	return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
}

// The lookup and the peer's answer each take longer than raft allows for a whole attempt.
func TestASlowLookupAndASlowPeerOnlyDelayAConnection(t *testing.T) {
	t.Parallel()
	const timeout = 100 * time.Millisecond

	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()

	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			time.AfterFunc(5*timeout/2, func() {
				defer conn.Close()
				_, _ = conn.Write([]byte{helloAccepted})
				_, _ = io.Copy(io.Discard, conn)
			})
		}
	}()

	s := &stream{ctx: t.Context(), memberTracker: new(memberTracker), dialer: &dial.Dialer{Resolver: slowResolver(5 * timeout)}}
	s.dial = s.dialTCP
	defer s.closeConns()

	_, port, err := net.SplitHostPort(l.Addr().String())
	require.NoError(t, err)

	require.Eventually(t, func() bool {
		_, err := s.connect("peer.test:"+port, "", timeout)
		return err == nil
	}, patienceOfTests, time.Millisecond)
}

// A proxy may accept connections at a store's last address, and never answer. The deadline of that handshake grows.
func TestASilentAddressLeavesTimeForTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second

		s := &stream{memberTracker: new(memberTracker), dialer: new(dial.Dialer), locate: func(string) string { return "silent" }}
		defer s.closeConns()

		s.dial = func(addr string, timeout time.Duration) (net.Conn, error) {
			if timeout <= 0 {
				return nil, context.DeadlineExceeded
			}

			near, far := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, far) }()
			if addr != "silent" {
				go func() { _, _ = far.Write([]byte{helloAccepted}) }()
			}

			return near, nil
		}

		for attempt := range 4 {
			_, err := s.dialPeer(string(peerName("store", "logged")), timeout)
			require.NoError(t, err, "attempt %d", attempt)
		}
	})
}

// tcpOnly is a Guard that refuses a connection whose system calls it could not make itself.
type tcpOnly struct{}

func (g tcpOnly) Dial(c net.Conn, _, _ string) (net.Conn, error) { return g.Accept(c) }

func (tcpOnly) Accept(c net.Conn) (net.Conn, error) {
	if _, ok := c.(*net.TCPConn); !ok {
		return nil, fmt.Errorf("the guard has got a %T", c)
	}

	return struct{ net.Conn }{c}, nil
}

func TestTheGuardGetsConnectionsWithoutAWrapper(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	s := &stream{
		guard: tcpOnly{}, listener: l, memberTracker: new(memberTracker), dialer: new(dial.Dialer), log: slog.Default(),
		accepted: make(chan net.Conn), closed: make(chan struct{}),
	}
	s.ctx, s.cancel = context.WithCancel(t.Context())
	s.dial = s.dialTCP
	s.tasks.Add(1)
	go s.listen()
	defer s.Close()

	dialled, err := s.connect(l.Addr().String(), "", patienceOfTests)
	require.NoError(t, err)

	accepted, err := s.Accept()
	require.NoError(t, err)

	require.NoError(t, dialled.Close())
	_, tracked := s.conns.Load(dialled)
	require.False(t, tracked)

	s.closeConns()
	_, err = accepted.Read(make([]byte, 1))
	require.ErrorIs(t, err, net.ErrClosed)
}

//go:build !js

package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const today peering.Day = 20_000

func ticketOf(group byte, first peering.Day) *peering.Ticket {
	t := &peering.Ticket{Group: [32]byte{group}, First: first}
	for i := range t.Seeds {
		t.Seeds[i] = [32]byte{group, byte(first) + byte(i)}
	}
	return t
}

type served struct {
	session.Conn
	ctx    context.Context
	end    func()
	friend string
}

// node is Peers with a clock that tests set, and channels for all that it tells. They are larger than any test needs.
type node struct {
	*Peers
	day    atomic.Int64
	served chan served
	failed chan error
	saved  chan []byte
}

func start(t *testing.T, ticket *peering.Ticket, day peering.Day, config Config) *node {
	n := &node{served: make(chan served, 100), failed: make(chan error, 100), saved: make(chan []byte, 100)}
	n.day.Store(int64(day))
	if ticket != nil {
		config.Ticket = ticket.Encode()
	}

	config.Now = func() time.Time { return time.Unix(n.day.Load()*24*60*60, 0) }
	config.Failed = func(err error) { n.failed <- err }
	config.Save = func(b []byte) { n.saved <- b }
	config.Serve = func(ctx context.Context, c session.Conn) { config.ServeFriend(ctx, c, grant.Certificate{}) }

	config.ServeFriend = func(ctx context.Context, c session.Conn, cert grant.Certificate) {
		ctx, end := context.WithCancel(ctx)
		n.served <- served{c, ctx, end, cert.Principal}
		<-ctx.Done()
	}

	var err error
	n.Peers, err = Start(config)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })

	return n
}

var listening = Config{Listen: "127.0.0.1:0"}

func dialling(n *node) Config { return Config{Addrs: []string{n.Addr()}} }

func next[T any](t *testing.T, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(20 * time.Second):
		t.Fatal("nothing has happened")
	}

	return v
}

func passes(t *testing.T, from, to session.Conn, frame []byte) {
	t.Helper()
	require.NoError(t, from.Write(t.Context(), frame))
	got, err := to.Read(t.Context())
	require.NoError(t, err)
	require.Equal(t, frame, got)
}

func connected(t *testing.T) (a, b *node, atA, atB served) {
	a = start(t, ticketOf(1, today), today, listening)
	b = start(t, ticketOf(1, today), today, dialling(a))
	return a, b, next(t, a.served), next(t, b.served)
}

func TestFramesPassAndConnectionsAreMadeAgain(t *testing.T) {
	t.Parallel()
	a, b, atA, atB := connected(t)
	passes(t, atA, atB, []byte{})
	passes(t, atB, atA, bytes.Repeat([]byte{7}, session.MaxFrame))
	require.ErrorIs(t, atA.Write(t.Context(), make([]byte, session.MaxFrame+1)), wire.ErrTooLarge)

	_, err := atA.Conn.(*stream).tlsConn.Write([]byte{0x40, 0x01})
	require.NoError(t, err)
	_, err = atB.Read(t.Context())
	require.ErrorIs(t, err, session.ErrProtocol)
	atA.end()
	atB.end()
	atA = next(t, a.served)
	atB = next(t, b.served)
	passes(t, atA, atB, []byte("again"))

	require.NoError(t, a.Close())
	atB.end()
	require.ErrorIs(t, next(t, b.failed), ErrUnreachable)
	a = start(t, ticketOf(1, today), today, Config{Listen: a.Addr()})
	passes(t, next(t, a.served), next(t, b.served), []byte("after a restart"))
}

func TestWhoIsAPeer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		one, other       *peering.Ticket
		oneDay, otherDay peering.Day
		peers            bool
	}{
		"one day in common":           {ticketOf(1, today-6), ticketOf(1, today), today, today, true},
		"a clock that lags":           {ticketOf(1, today), ticketOf(1, today), today - 30, today, true},
		"another principal":           {ticketOf(1, today), ticketOf(2, today), today, today, false},
		"no day in common":            {ticketOf(1, today-7), ticketOf(1, today), today - 1, today, false},
		"past for one, not the other": {ticketOf(1, today-6), ticketOf(1, today), today, today + 1, false},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 {
				a := start(t, c.one, c.oneDay, listening)
				b := start(t, c.other, c.otherDay, dialling(a))
				if c.peers {
					passes(t, next(t, a.served), next(t, b.served), []byte("hello"))
				} else {
					require.ErrorIs(t, next(t, b.failed), ErrStranger)
					require.Zero(t, len(a.served)+len(b.served))
				}

				c.one, c.other, c.oneDay, c.otherDay = c.other, c.one, c.otherDay, c.oneDay
			}
		})
	}
}

// Each side must check for itself. The other one here accepts anybody.
func TestEachSideChecksTheKey(t *testing.T) {
	t.Parallel()

	config := func(group byte) *tls.Config {
		keys := &dayKeys{ticket: ticketOf(group, today), today: today}
		require.NoError(t, keys.choose(protocolName(today+6)))
		certificate, err := certificateOf(keys.key)
		require.NoError(t, err)
		return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*certificate}, NextProtos: []string{protocolName(today + 6)}}
	}

	a := start(t, ticketOf(1, today), today, listening)
	hears := func(config *tls.Config) error {
		c, err := tls.Dial("tcp", a.Addr(), config)
		if err == nil {
			defer c.Close()
			_, err = io.ReadFull(c, make([]byte, 16))
		}

		return err
	}
	require.NoError(t, hears(config(1)))
	require.Error(t, hears(config(2)))

	bare, old := config(1), config(1)
	bare.Certificates = nil
	old.MaxVersion = tls.VersionTLS12
	require.Error(t, hears(bare))
	require.Error(t, hears(old))

	l, err := tls.Listen("tcp", "127.0.0.1:0", config(2))
	require.NoError(t, err)
	defer l.Close()

	b := start(t, ticketOf(1, today), today, Config{Addrs: []string{l.Addr().String()}})
	c, err := l.Accept()
	require.NoError(t, err)
	defer c.Close()

	require.Error(t, c.(*tls.Conn).Handshake())
	require.ErrorIs(t, next(t, b.failed), ErrStranger)
}

func TestNodesThatDialEachOtherKeepOneConnection(t *testing.T) {
	t.Parallel()
	for range 20 {
		a := start(t, ticketOf(1, today), today, listening)
		b := start(t, ticketOf(1, today), today, listening)
		require.Equal(t, a.id, a.dial(t.Context(), a.Addr()), "a node knows itself")
		require.Empty(t, a.served)

		ended := make(chan peering.NodeID, 2)
		go func() { ended <- a.dial(t.Context(), b.Addr()) }()
		go func() { ended <- b.dial(t.Context(), a.Addr()) }()
		next(t, ended)
		passes(t, next(t, a.served), next(t, b.served), []byte("hello"))
		require.Zero(t, len(a.served)+len(b.served)+len(ended)+len(a.failed)+len(b.failed))
	}
}

func TestAConnectionEndsWithTheEarlierTicket(t *testing.T) {
	t.Parallel()
	a := start(t, ticketOf(1, today), today, listening)
	b := start(t, ticketOf(1, today-2), today, dialling(a))
	atA, atB := next(t, a.served), next(t, b.served)
	a.day.Store(int64(today + 5))
	next(t, atA.ctx.Done())
	_, err := atB.Read(t.Context())
	require.ErrorIs(t, err, io.EOF)

	b.day.Store(int64(today + 5))
	require.ErrorIs(t, next(t, b.failed), ErrNoTicket)
	attach(t, b, func() ([]byte, error) { return ticketOf(1, today+5).Encode(), nil })
	passes(t, next(t, a.served), next(t, b.served), []byte("renewed"))
}

// attach gives a node a session whose other side answers requests for tickets.
func attach(t *testing.T, n *node, answer func() ([]byte, error)) {
	here, there := session.Pipe()
	own := session.New(here, session.Config{})
	silo := session.New(there, session.Config{})
	silo.Handle(session.ServiceTicket, func(context.Context, []byte) ([]byte, error) { return answer() })
	t.Cleanup(n.Attach(own))
	t.Cleanup(func() { own.Close(nil) })
	own.Start()
	silo.Start()
}

func TestTicketsAreFetchedAndSaved(t *testing.T) {
	t.Parallel()

	_, b, atA, atB := connected(t)
	var asked atomic.Int32
	attach(t, b, func() ([]byte, error) {
		if asked.Add(1) < 3 {
			return nil, wire.ErrOverloaded
		}
		return ticketOf(1, today+1).Encode(), nil
	})

	require.Equal(t, ticketOf(1, today+1).Encode(), next(t, b.saved))
	require.Len(t, b.failed, 1, "a failure that repeats is told once")
	require.NoError(t, atB.ctx.Err())
	passes(t, atA, atB, []byte("a newer ticket ends no connection"))
}

func TestConnectionsEndWithThePrincipal(t *testing.T) {
	t.Parallel()
	other := ticketOf(2, today).Encode()
	for name, c := range map[string]struct {
		do    func(*node)
		saved []byte
	}{
		"forgotten": {func(n *node) { n.Forget() }, nil},
		"another":   {func(n *node) { attach(t, n, func() ([]byte, error) { return other, nil }) }, other},
		"nobody":    {func(n *node) { attach(t, n, func() ([]byte, error) { return nil, wire.ErrDenied }) }, nil},
	} {
		_, b, _, atB := connected(t)
		c.do(b)
		require.Equal(t, c.saved, next(t, b.saved), name)
		require.Error(t, atB.ctx.Err(), name)

		_, err := b.admit(b.peerIdentity(peering.NodeID{1}, ticketOf(1, today), today))
		require.ErrorIs(t, err, ErrNoTicket, "%s: a handshake that began before", name)
	}
}

func TestALateAnswerDoesNotUndoForget(t *testing.T) {
	t.Parallel()

	n := start(t, ticketOf(1, today), today, listening)
	attach(t, n, func() ([]byte, error) {
		n.Forget()
		return ticketOf(1, today).Encode(), nil
	})

	require.Nil(t, next(t, n.saved))
	require.NoError(t, n.Close())
	require.Nil(t, n.ticket)
}

func TestPeersAreBounded(t *testing.T) {
	t.Parallel()

	a := start(t, ticketOf(1, today), today, listening)
	for range MaxPeers {
		start(t, ticketOf(1, today), today, dialling(a))
		next(t, a.served)
	}

	late := start(t, ticketOf(1, today), today, dialling(a))
	require.ErrorIs(t, next(t, late.failed), ErrTooMany)
	require.Zero(t, len(a.served)+len(late.served))
}

func TestSilentCallersKeepNobodyOut(t *testing.T) {
	t.Parallel()

	a := start(t, ticketOf(1, today), today, listening)
	var silent []net.Conn
	for range maxHandshakes {
		c, err := net.Dial("tcp", a.Addr())
		require.NoError(t, err)
		defer c.Close()
		silent = append(silent, c)
	}

	require.NoError(t, silent[0].SetReadDeadline(time.Now().Add(handshakeTimeout-time.Second)))
	start(t, ticketOf(1, today), today, dialling(a))
	next(t, a.served)
	_, err := silent[0].Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
}

func TestConfig(t *testing.T) {
	t.Parallel()
	serve := func(context.Context, session.Conn) {}
	for _, c := range []Config{{WebRTC: true, Serve: serve}, {ICEServers: []ICEServer{{}}}, {Addrs: []string{"no port"}, Serve: serve}, listening} {
		_, err := Start(c)
		require.ErrorAs(t, err, new(*ConfigError), "%+v", c)
	}
	damaged := start(t, nil, today, Config{Listen: listening.Listen, Ticket: []byte("damaged")})
	require.ErrorIs(t, next(t, damaged.failed), peering.ErrTicket)
	_, err := Start(Config{Listen: damaged.Addr(), Serve: serve})
	require.ErrorContains(t, err, "Choose another address")

	idle, err := Start(Config{})
	require.NoError(t, err)
	idle.Attach(nil)()
	idle.Forget()
	require.Empty(t, idle.Addr())
	require.NoError(t, idle.Close())
}

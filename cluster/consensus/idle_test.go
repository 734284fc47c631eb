package consensus

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// requests is a Guard that counts the writes of those who have dialled.
type requests struct{ atomic.Int64 }

type requesting struct {
	net.Conn
	of *requests
}

func (r *requests) Dial(c net.Conn, _, _ string) (net.Conn, error) { return requesting{c, r}, nil }
func (r *requests) Accept(c net.Conn) (net.Conn, error)            { return c, nil }

func (c requesting) Write(b []byte) (int, error) {
	c.of.Add(1)
	return c.Conn.Write(b)
}

func TestAnIdleLeaderSendsLittle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var sent requests
		c := newTrio(t, 3, func(cfg *Config) { cfg.Guard, cfg.Beat = &sent, 100*time.Millisecond })
		l := c.leader()
		follower, before := (l+1)%3, c.groups[l].Stats().Leadership
		c.propose(l, "first")
		time.Sleep(time.Second)
		sent.Store(0)
		time.Sleep(10 * time.Second)
		require.InDelta(t, 10+4.5, float64(sent.Load())/2/10, 1, "heartbeats and repetitions, to a follower in a second")
		require.Equal(t, before, c.groups[l].Stats().Leadership)

		began := time.Now()
		_, err := c.groups[l].ReadIndex(t.Context())
		require.NoError(t, err)
		require.Zero(t, time.Since(began), "a read waits for no beat")
		c.propose(l, "second")
		require.NoError(t, c.groups[follower].WaitApplied(within(t, 41*time.Millisecond), 2), "twice CommitLag")

		time.Sleep(time.Second)
		c.kill(follower)
		c.start(follower)
		require.NoError(t, c.groups[follower].WaitApplied(within(t, time.Second), 2), "it is told again what is committed")
	})
}

func TestAPortClosesBesideASilentConnection(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := NewPort(patientListener{l})
	c, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer c.Close()
	require.Eventually(t, func() bool {
		p.nameless.mu.Lock()
		defer p.nameless.mu.Unlock()
		return p.nameless.all == 1
	}, patienceOfTests, time.Millisecond)
	require.NoError(t, p.Close())
}

// patientListener accepts connections that no deadline ends.
type patientListener struct{ net.Listener }

func (l patientListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return patientConn{c}, err
}

type patientConn struct{ net.Conn }

func (patientConn) SetDeadline(time.Time) error { return nil }

package consensus

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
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
		c := newTrio(t, 3, func(cfg *Config) { cfg.Guard = &sent })
		l := c.leader()
		follower := (l + 1) % 3
		before := c.groups[l].Stats().Leadership
		c.propose(l, "first")
		time.Sleep(time.Second)
		sent.Store(0)
		time.Sleep(10 * time.Second)
		require.InDelta(t, 10+1, float64(sent.Load())/2/10, 0.5, "heartbeats and repetitions, to a follower in a second")
		require.Equal(t, before, c.groups[l].Stats().Leadership)

		began := time.Now()
		_, err := c.groups[l].ReadIndex(t.Context())
		require.NoError(t, err)
		require.Zero(t, time.Since(began), "a read waits for no beat")
		c.propose(l, "second")
		require.NoError(t, c.groups[follower].WaitApplied(within(t, 41*time.Millisecond), 2), "twice CommitLag")

		for i := range time.Duration(10) { // at all moments between two repetitions
			time.Sleep(time.Second + i*110*time.Millisecond)
			c.kill(follower)
			c.start(follower)
			require.NoError(t, c.groups[follower].WaitApplied(within(t, 400*time.Millisecond), 2), "it is told again what is committed")
		}
	})
}

// readLog counts the entries that are read.
type readLog struct {
	raft.LogStore
	reads *atomic.Int64
}

func (l readLog) GetLog(index uint64, entry *raft.Log) error {
	l.reads.Add(1)
	return l.LogStore.GetLog(index, entry)
}

// Raft reads the last entry whenever it wakes to look for a commit.
func TestAnIdleLeaderRests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var reads atomic.Int64
		c := newTrio(t, 3, func(cfg *Config) {
			cfg.wrapLog = func(log raft.LogStore) raft.LogStore { return readLog{log, &reads} }
		})
		l := c.leader()
		c.propose(l, "first")
		time.Sleep(time.Second)
		reads.Store(0)
		time.Sleep(10 * time.Second)
		require.InDelta(t, 1, float64(reads.Load())/2/10, 0.5, "wake-ups for a follower in a second")

		for i := range uint64(20) { // at all moments of a rest
			time.Sleep(time.Second + time.Duration(i)*50*time.Millisecond)
			began := time.Now()
			c.propose(l, "entry")
			require.Zero(t, time.Since(began), "an entry ends the rest")

			for _, g := range c.groups {
				require.NoError(t, g.WaitApplied(within(t, 41*time.Millisecond), i+2), "twice CommitLag")
			}
		}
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
		p.unrouted.mu.Lock()
		defer p.unrouted.mu.Unlock()
		return p.unrouted.total == 1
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

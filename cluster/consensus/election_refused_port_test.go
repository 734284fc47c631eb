package consensus

import (
	"fmt"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALeaderWhosePortIsRefusedHasASuccessorAtOnce(t *testing.T) {
	t.Parallel()

	for _, voters := range []int{3, 5} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t, voters, nil)
				for range 6 {
					time.Sleep(2 * time.Second)
					old := c.leader()
					c.propose(old, "before")
					term := c.groups[old].raft.CurrentTerm()

					began := time.Now()
					c.kill(old)
					successor := c.leader()
					c.propose(successor, "after")

					require.Less(t, time.Since(began), c.groups[successor].cfg.Heartbeat/4)
					require.True(t, c.groups[successor].isLeaderInTerm(term+1), "the vote was split")
					c.start(old)
				}
			})
		})
	}
}

func TestTheLongestLogSucceedsALeaderWhosePortIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		old := c.leader()
		time.Sleep(time.Second)

		// The voter that would win a tie misses an entry.
		behind := min((old+1)%3, (old+2)%3)
		ahead := max((old+1)%3, (old+2)%3)
		c.net.Cut(c.servers[old].Addr, c.servers[behind].Addr)
		c.propose(old, "missed")

		began := time.Now()
		c.kill(old)
		c.net.Mend(c.servers[old].Addr, c.servers[behind].Addr)

		require.Equal(t, ahead, c.leader())
		require.Less(t, time.Since(began), c.groups[ahead].cfg.Heartbeat/2)
	})
}

// A firewall may refuse the connections of one voter, while the leader is well.
func TestARefusalOfAMinorityDeposesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 5, nil)
		old := c.leader()
		time.Sleep(time.Second)

		leader := c.groups[old]
		term := leader.raft.CurrentTerm()
		minority := []*Group{c.groups[(old+1)%5], c.groups[(old+2)%5]}
		for _, g := range minority {
			g.transport.portRefusal.Store(&portRefusal{term: term, until: time.Now().Add(time.Minute)})
		}
		for _, g := range minority {
			g.campaignIfLongest(c.servers[old], term)
		}

		time.Sleep(2 * time.Second)
		require.True(t, leader.isLeaderInTerm(term))
	})
}

func TestConnectionsThatEndDeposeNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		leader := c.groups[c.leader()]
		term := leader.raft.CurrentTerm()

		for range 5 {
			time.Sleep(time.Second)
			c.net.closeMatching(func(*memoryConn) bool { return true })
		}

		time.Sleep(2 * time.Second)
		require.True(t, leader.isLeaderInTerm(term))
	})
}

// The system's error must survive the dialer's wrapping.
func TestAClosedTCPPortCountsAsRefused(t *testing.T) {
	t.Parallel()

	var groups [2]*Group
	var servers []Server
	var listeners []net.Listener
	for i := range groups {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)

		listeners = append(listeners, listener)
		servers = append(servers, Server{ID: fmt.Sprint("store-", i), Addr: listener.Addr().String()})
	}

	for i := range groups {
		g, err := Open(t.Context(), Config{
			Self: servers[i], Founders: servers, ClusterID: "test", Listener: listeners[i], FSM: &journal{}, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, g.Close()) })

		groups[i] = g
	}

	require.False(t, groups[0].refusesConnections(servers[1]))
	require.NoError(t, groups[1].Close())
	eventually(t, func() bool { return groups[0].refusesConnections(servers[1]) })
}

package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A newly bootstrapped group has a leader before any follower times out. It also gets a leader if its second initial member,
// which triggers the first election, is down.
func TestAFoundedGroupHasALeaderAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := newTrio(t, 3, nil)
		c.leader()
		require.Less(t, time.Since(began), c.groups[0].cfg.Heartbeat)

		at := c.groups[0].Stats().Leadership.Term
		time.Sleep(10 * c.groups[0].cfg.Heartbeat)
		require.Equal(t, at, c.groups[0].Stats().Leadership.Term, "it is called once")
	})
}

func TestTheOnlyVoterLeadsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c := newTrio(t, 1, nil)
		c.leader()
		require.Less(t, time.Since(began), c.groups[0].cfg.Heartbeat)
		require.Equal(t, c.groups[0].cfg.Heartbeat, c.groups[0].raft.ReloadableConfig().HeartbeatTimeout)
	})
}

package consensus

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Such an entry would pass for the one that the new leader has at its index.
func TestADeposedLeaderMakesNoEntryInItsSuccessorsTerm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		l := c.leader()
		c.propose(l, "a")
		synctest.Wait()
		old, next := c.groups[l], c.groups[(l+1)%3]
		end, term := old.raft.LastIndex(), old.raft.CurrentTerm()+1

		answer, err := next.sendHeartbeat(raft.ServerID(c.servers[l].ID), raft.ServerAddress(c.servers[l].Addr), term)
		require.NoError(t, err)
		require.Equal(t, term, answer.Term)
		late := old.apply([]byte{batchVersion}, enqueueTimeout) // the queue had found it leading
		synctest.Wait()
		require.Equal(t, end, old.raft.LastIndex())
		require.ErrorIs(t, late.Error(), raft.ErrNotLeader)
	})
}

func TestFollowersWithSlowDisksKeepTheirLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var leader atomic.Value
		c := newTrio(t, 3, func(cfg *Config) {
			self := cfg.Self
			cfg.wrapLog = func(log raft.LogStore) raft.LogStore {
				return slowLog{log, func(entries []*raft.Log) error {
					if leader.Load() != self && holds(entries, "slow") {
						time.Sleep(2 * time.Second)
					}
					return nil
				}}
			}
		})

		l := c.leader()
		leader.Store(c.servers[l])
		_, changed := c.groups[l].Leadership()
		c.propose(l, "slow")

		select {
		case <-changed:
			require.Fail(t, "the leader has changed")
		case <-time.After(time.Minute): // of heartbeats alone
		}
	})
}

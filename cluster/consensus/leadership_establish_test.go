package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestTheLateEndOfAnEarlierReignDoesNotStopALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1, func(*Config) {})
		l := c.leader()
		c.propose(l, "a")
		g := c.groups[l]
		g.recordEstablishedTerm(g.raft.CurrentTerm() - 1)
		require.True(t, g.IsLeader())

		c.propose(l, "b")
	})
}

// The first batches of all its terms are applied at once, and the scheduler decides which of them is noted last.
func TestAReplicaThatIsElectedAgainDuringItsReplayTakesEntries(t *testing.T) {
	t.Parallel()
	for range 10 {
		synctest.Test(t, func(t *testing.T) {
			c := newTrio(t, 3, nil)
			quick := c.leader()
			c.propose(quick, "a")
			slow := (quick + 1) % 3
			replay := &gated{gate: make(chan struct{})}
			defer replay.open()

			c.kill(slow)
			c.tweak = func(cfg *Config) { cfg.FSM = replay }
			c.start(slow)

			elect := func(next int) {
				eventually(t, func() bool {
					for i, g := range c.groups {
						if i != next && g.raft.State() == raft.Leader {
							_ = g.HandTo(c.servers[next]) // or the next poll does
						}
					}

					return c.groups[next].raft.State() == raft.Leader
				})

				time.Sleep(time.Second) // simulated: its first batch commits
			}

			elect(slow)
			elect(quick)
			elect(slow)
			require.False(t, c.groups[slow].IsLeader())

			replay.open()
			synctest.Wait()
			require.True(t, c.groups[slow].IsLeader())

			c.propose(slow, "b")
		})
	}
}

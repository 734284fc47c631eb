package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestALeaderThatRestartsAfterACrashHasASuccessorAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		c.tweak = func(cfg *Config) { cfg.Crashed = true }

		for range 4 {
			old := c.leader()
			time.Sleep(time.Second)
			c.propose(old, "before")
			c.kill(old)
			began := time.Now()
			c.start(old)
			c.propose(c.leader(old), "after")
			require.Less(t, time.Since(began), c.groups[old].cfg.Heartbeat/2)
		}
	})
}

func TestARestartAfterACrashDeposesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		c.tweak = func(cfg *Config) { cfg.Crashed = true }
		old := c.leader()
		for range 2 { // as a leader that was replaced, then as a follower
			c.kill(old)
			leader := c.groups[c.leader()]
			term := leader.raft.CurrentTerm()
			c.start(old)
			time.Sleep(2 * time.Second)
			require.True(t, leader.isLeaderInTerm(term))
		}
	})
}

package consensus

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestTheLateEndOfAnEarlierReignDoesNotStopALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1, func(*Config) {})
		l := c.leader()
		c.propose(l, "a")
		g := c.groups[l]
		g.confirmTerm(g.raft.CurrentTerm() - 1)
		require.True(t, g.IsLeader())
		c.propose(l, "b")
	})
}

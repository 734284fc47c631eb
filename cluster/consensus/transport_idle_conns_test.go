package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
)

func TestFormerLeadersKeepNoConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 3, nil)
		for range 4 {
			former := c.leader()
			c.propose(former, "entry")
			require.NoError(t, c.groups[former].StepDown())
			leader := c.leader(former)
			time.Sleep(2 * tuning.Get().UnusedTime)
			synctest.Wait()
			require.Equal(t, leader, c.leader())

			for i, g := range c.groups {
				open := 0
				for range g.transport.stream.conns.Range {
					open++
				}

				if i != leader {
					require.Equal(t, 2, open, "replica %d has the leader's for entries and for heartbeats", i)
				}
			}
		}
	})
}

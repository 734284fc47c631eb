package consensus

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestPurgedEntriesLeaveTheCache(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := onDisks(t, 3, nil)
		l := c.leader()
		c.propose(l, "secret")
		g := c.groups[l]
		purged, err := g.storage.log.LastIndex()
		require.NoError(t, err)
		require.NoError(t, g.Purge(t.Context(), func(context.Context) error {
			c.propose(l, "advance")
			return nil
		}))

		var e raft.Log
		_ = g.storage.log.GetLog(purged, &e) // it may be missing, or stand for the snapshot
		require.NotContains(t, string(e.Data), "secret")
	})
}

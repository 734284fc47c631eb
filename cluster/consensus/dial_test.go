package consensus

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// onlyPeer has raft's own transport dial one address.
type onlyPeer raft.ServerAddress

func (p onlyPeer) ServerAddr(raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(p), nil
}

// The leader has found a member that moved, under its old address. The next store at that address never runs.
func TestAMemberThatMovedDoesNotAnswerForTheNextAtItsAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var moved sync.Map
		c := newTrio(t, 3, func(cfg *Config) {
			cfg.Locate = func(store string) string {
				addr, _ := moved.LoadOrStore(store, "")
				return addr.(string)
			}
		})
		l := c.leader()
		f := (l + 1) % 3
		next := Server{ID: "next", Addr: c.founders[f].Addr}
		c.kill(f)
		c.propose(l, "a")
		c.founders[f].Addr = "elsewhere"
		moved.Store(c.founders[f].ID, "elsewhere")
		c.start(f)
		require.NoError(t, c.groups[f].WaitApplied(within(t, patienceOfTests), 1))
		time.Sleep(time.Second) // heartbeats leave a connection in the pool
		c.change(func(ctx context.Context, g *Group, at uint64) error { return g.Add(ctx, c.founders[f], at) })
		time.Sleep(time.Second)
		g := c.groups[l]
		_, err := g.beat(raft.ServerID(next.ID), raft.ServerAddress(next.Addr), g.raft.CurrentTerm())
		require.Error(t, err)
	})
}

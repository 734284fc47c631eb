package consensus

import (
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A goroutine begins to publish the leadership before the leader is established, and goes on after that.
func TestAnOldLookDoesNotHideTheLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t, 1, nil)
		c.leader()
		g := c.groups[0]
		for range 20 {
			g.mu.Lock()
			term := g.establishedTerm.Swap(0)
			go g.publishLeadership()
			runtime.Gosched()
			g.establishedTerm.Store(term)
			g.mu.Unlock()

			synctest.Wait()
			state, _ := g.Leadership()
			require.True(t, state.Self)
		}
	})
}

package ledgers

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// The leader of ledger 0 holds the gate twice: as a silo, and as a leader.
func TestAGateThatIsHeldAgainStaysAtItsPosition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		g.beforeApply(1)
		first, _ := g.Hold(7, time.Second)
		defer g.Open(7)

		go g.beforeApply(2)
		synctest.Wait()
		second, _ := g.Hold(7, time.Second)
		require.Equal(t, []uint64{1, 1}, []uint64{first, second})
		require.True(t, g.Advance(7, first))
	})
}

package host

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/link"
	mutations "github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The age of a transaction is based on the clock of the ledger's leader, regardless of this node's clock.
func TestBlocksAreAsOldAsTheLeaderSays(t *testing.T) {
	t.Parallel()
	mutations.Need(t)

	for _, wrong := range []time.Duration{0, -time.Hour, 3 * time.Hour} {
		off := func(f faults) (off time.Duration) {
			synctest.Test(t, func(t *testing.T) {
				c, d := coordinator(t, f)
				d.slow = 10 * time.Millisecond
				c.Now = func() time.Time { return time.Now().Add(wrong) }

				for range 3 {
					began := time.Now()
					require.NoError(t, c.Atomic(t.Context(), wire.Closure{Run: func(ctx context.Context) error {
						off = time.Unix(0, link.BranchOf(wire.BlockOf(ctx)).Holder.Timestamp.Time).Sub(began)
						return nil
					}}, nil))
				}
			})

			return off
		}
		require.LessOrEqual(t, off(faults{}).Abs(), 20*time.Millisecond)
		require.InDelta(t, wrong, off(faults{useLocalClock: true}), float64(20*time.Millisecond))
	}
}

// The ids of global writes expire by this time, also at a node's first write.
func TestLeaderTimeIgnoresAWrongClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := coordinator(t, faults{})
		c.Now = func() time.Time { return time.Now().Add(2 * time.Hour) }
		now, err := LeaderTime(t.Context(), c)
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), now, time.Second)
	})
}

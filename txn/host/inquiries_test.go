package host

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

func TestABlockMayBeAskedAboutWhenItHasReturned(t *testing.T) {
	t.Parallel()

	c, d := coordinator(t, faults{})
	c.Silo, c.Replica, c.txnSeries.owner, c.Format = true, d.ledger, commit.Blocks, func() int { return ownersFormat }
	ctx := bounded(t, 10*time.Second)
	for _, inDoubt := range []bool{false, true} {
		var id commit.ID
		err := c.Atomic(ctx, wire.Closure{Run: func(ctx context.Context) error {
			id = commit.ID(wire.BlockOf(ctx).BlockID())
			if inDoubt {
				return &wire.InDoubt{ID: wire.BlockID(id)}
			}

			require.ErrorIs(t, c.MayInquire(ctx, id), wire.ErrNotExecuted)
			return nil
		}}, nil)
		require.Equal(t, inDoubt, err != nil)
		require.NoError(t, c.MayInquire(ctx, id))

		id.Seq++
		require.ErrorIs(t, c.MayInquire(ctx, id), wire.ErrNotExecuted)
	}
}

package devices

import (
	"context"
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

func TestTheAmountsOfOneMutateCountInFullOrNotAtAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		views := variable.Of[*crdt.GCounter]("views")
		c := graintest.Start(t, 3, []grains.Kind{variable.OfKind(views, crdt.CodecOf(crdt.DecodeGCounter))})

		add := func(ctx context.Context, p variable.Place, second uint64) error {
			return views.On(p).Mutate(ctx, func(l *crdt.GCounter, as *crdt.Minter) (*crdt.GCounter, error) {
				delta := l.Add(as.Actor, math.MaxUint64-1)
				delta.Join(l.Add(as.Actor, second))
				return delta, nil
			})
		}
		require.ErrorIs(t, add(ctx, c, 2), grains.ErrTooLarge)
		require.ErrorIs(t, add(ctx, c.Device("alice"), 2), grains.ErrTooLarge)
		require.ErrorIs(t, txn.Atomic(ctx, c, func(ctx context.Context) error { return add(ctx, c, 2) }), grains.ErrTooLarge)

		require.NoError(t, add(ctx, c, 1), "the refused writes took no room")
		value, err := views.On(c).Value(ctx)
		require.NoError(t, err)
		require.Equal(t, uint64(math.MaxUint64), value.Value())
	})
}

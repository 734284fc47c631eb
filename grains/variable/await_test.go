package variable_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func TestAwaitReturnsAtItsThreshold(t *testing.T) {
	t.Parallel()
	onSilos(t, 1, func(t *testing.T, c *graintest.Cluster) {
		ctx := variable.WithSession(t.Context(), new(variable.Session))
		g := shown.On(c)
		b := stock.On(c)
		s := seen.On(c)
		r := release.On(c)
		require.NoError(t, b.Add(ctx, 10))

		conditions := []variable.Condition{g.Reaches(3), b.Reaches(3), s.Reaches(3), s.Holds("1", "3"), r.Covers(version(3))}
		met := make(chan error, len(conditions))
		for _, condition := range conditions {
			go func() { met <- condition.Await(ctx) }()
		}

		for n := int64(1); n <= 3; n++ {
			time.Sleep(6 * time.Second) // longer than one request waits
			require.Empty(t, met)
			require.NoError(t, errors.Join(g.Add(ctx, 1), b.Take(ctx, 1), s.Add(ctx, fmt.Sprint(n)), r.Join(ctx, version(n))))
		}

		time.Sleep(100 * time.Millisecond)
		require.Len(t, met, len(conditions))

		for range conditions {
			require.NoError(t, <-met)
		}

		for _, v := range []variable.Growing{g, b, s} {
			require.NoError(t, v.Await(ctx, variable.AtLeast(2)))
			n, err := v.Amount(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 3, n)
		}
	})
}

func TestAwaitAny(t *testing.T) {
	t.Parallel()
	onSilos(t, 1, func(t *testing.T, c *graintest.Cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		never := shown.On(c).Reaches(1)
		time.AfterFunc(time.Second, func() { assert.NoError(t, seen.On(c).Add(ctx, "a")) })
		i, err := variable.AwaitAny(ctx, never, seen.On(c).Holds("a"))
		require.NoError(t, err)
		require.Equal(t, 1, i)

		i, err = variable.AwaitAny(ctx, never, variable.GCounter("test.stranger").On(c).Reaches(1))
		require.ErrorIs(t, err, grains.ErrNoSuchKind)
		require.Equal(t, 1, i)
		require.ErrorContains(t, variable.GCounter(hits.Name).On(c).Await(ctx, 1), "two declarations share the name")

		_, err = variable.AwaitAny(ctx)
		require.ErrorContains(t, err, "no condition")
		_, err = variable.AwaitAny(ctx, never, never)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestAGCounterInAtomicBlocks(t *testing.T) {
	t.Parallel()
	onSilos(t, 1, func(t *testing.T, c *graintest.Cluster) {
		g := shown.On(c)
		for i, outcome := range []error{errors.New("aborted"), nil} {
			require.ErrorIs(t, txn.Atomic(t.Context(), c, func(ctx context.Context) error {
				require.NoError(t, errors.Join(g.Add(ctx, 10), g.Add(t.Context(), 1), g.Add(ctx, 10)))
				n, err := g.Value(ctx)
				require.NoError(t, err)
				require.EqualValues(t, 21+i, n)
				require.ErrorIs(t, g.Await(ctx, 1), wire.ErrUnsupported)
				require.ErrorIs(t, g.AddOnce(ctx, new(variable.Once), 1), wire.ErrUnsupported)

				return outcome
			}), outcome)
		}

		watched(t, g.Watch, nil)("22, 25", txn.Atomic(t.Context(), c, func(ctx context.Context) error { return g.Add(ctx, 3) }))
	})
}

package backfill

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

func TestACallThatWaitsForAHolderEndsWithItsSilo(t *testing.T) {
	t.Parallel()
	run(t, silo.Config{}, first, func(t *testing.T, c tested) {
		c.replace(Build{Number: 1, Saga: true}, nil, 0)
		c.Kill(0) // the only silo with that kind
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		ref := wire.NewRef(c.Silo(1), txn.SagaPrefix+"order", "a")
		ended := make(chan error, 1)
		go func() {
			_, err := wire.Call(ctx, ref, method, Op{})
			ended <- err
		}()

		time.Sleep(5 * time.Second)
		require.Empty(t, ended)
		c.Kill(1)
		require.ErrorIs(t, <-ended, wire.ErrNotExecuted)
		require.NoError(t, ctx.Err())
	})
}

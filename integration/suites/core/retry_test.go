package core

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

// A caller who is told that a retry was not executed makes a new call, and pays twice.
func TestARefusedRetryStaysUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var overloaded atomic.Bool
		shedLoad := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
			if overloaded.Load() {
				return grains.ErrOverloaded
			}
			return next(ctx)
		}
		answerLate := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
			defer time.Sleep(2 * time.Second)
			return next(ctx)
		}
		c := graintest.StartWith(t, graintest.Config{
			Grains: shop.Grains(), Outgoing: []grains.Interceptor{shedLoad}, Incoming: []grains.Interceptor{answerLate},
		})
		id, unknown := txn.IDOf(shop.GetWallet(c, 1).Deposit(within(t, time.Second), 5))
		require.True(t, unknown)
		outcome, err := txn.Outcome(t.Context(), c, id)
		require.NoError(t, err)
		require.Equal(t, txn.Committed, outcome)

		refusedBy := func(who string, caller grains.Caller) {
			wallet := shop.GetWallet(caller, 1)
			assert.ErrorIs(t, wallet.Deposit(t.Context(), 5), grains.ErrNotExecuted, "a new call, refused by %s", who)
			err := wallet.Deposit(txn.Retry(t.Context(), id), 5)
			assert.ErrorIs(t, err, grains.ErrUnknown, who)
			assert.NotErrorIs(t, err, grains.ErrNotExecuted, who)
			again, _ := txn.IDOf(err)
			assert.Equal(t, id, again, who)
		}
		overloaded.Store(true)
		refusedBy("an interceptor", c)
		overloaded.Store(false)

		require.NoError(t, c.Client.Close())
		refusedBy("a closed client", c)

		stopped := c.Silo(0)
		require.NoError(t, c.Stop(t.Context(), 0))
		refusedBy("a stopped silo", stopped)
	})
}

// A method on the caller's silo runs under the caller's context. The calls that it makes must not take the retry's id.
func TestARetryDoesNotReachIntoTheTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		delayFirst := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
			_, retry := wire.RetryOf(ctx)
			assert.False(t, retry)
			if calls.Add(1) == 1 {
				time.Sleep(2 * time.Second)
			}

			return next(ctx)
		}

		c := graintest.StartWith(t, graintest.Config{Grains: shop.Grains(), Incoming: []grains.Interceptor{delayFirst}})
		id, unknown := txn.IDOf(shop.GetWallet(c, 1).Deposit(within(t, time.Second), 5))
		require.True(t, unknown)
		require.NoError(t, shop.GetWallet(c.Silo(0), 1).Deposit(txn.Retry(t.Context(), id), 5))
		require.EqualValues(t, 2, calls.Load())
	})
}

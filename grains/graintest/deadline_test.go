package graintest_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/graintest/purse"
	"github.com/martinelli-go/martinelli/txn"
)

// An older transaction wounds a payment and keeps the payer's lock. A third call takes the payer's turn and waits for that lock.
func TestAPipelinedCallKeepsItsDeadlineWithoutItsTurn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		silo := graintest.Start(t, 1, purse.Grains()).Silo(0)
		payer := purse.GetPurse(silo, 1)
		payee := purse.GetPurse(silo, 2)
		require.NoError(t, payer.Change(t.Context(), 100))

		var others sync.WaitGroup
		others.Go(func() {
			assert.NoError(t, txn.Atomic(t.Context(), silo, func(ctx context.Context) error {
				assert.NoError(t, payee.Change(ctx, 1))
				time.Sleep(200 * time.Millisecond)
				defer time.Sleep(10 * time.Second)
				return payer.Change(ctx, 1)
			}))
		})

		others.Go(func() {
			time.Sleep(500 * time.Millisecond)
			assert.NoError(t, payer.Change(t.Context(), 2))
		})

		time.Sleep(100 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		began := time.Now()
		err := payer.Pay(ctx, 2, 50)
		took := time.Since(began)
		others.Wait()
		require.Equal(t, time.Second, took)
		require.ErrorIs(t, err, txn.ErrAborted)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		money, err := payer.Holds(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 103, money)
	})
}

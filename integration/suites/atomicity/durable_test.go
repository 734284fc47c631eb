package atomicity

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// addLaterInParallel makes ten durable calls to an account at once.
func addLaterInParallel(ctx context.Context, to Account) error {
	add := func(ctx context.Context) error { return to.AddLater(ctx, 1) }
	return grains.Parallel(ctx, slices.Repeat([]func(context.Context) error{add}, 10)...)
}

func TestATransactionKeepsAllItsConcurrentDurableCalls(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		payee := f.account()
		_, err := f.account().Run(f.Context(), Step(func(ctx context.Context, a *account) (int64, error) {
			return 0, txn.Atomic(ctx, a, func(ctx context.Context) error { return addLaterInParallel(ctx, GetAccount(a, keyOf(payee))) })
		}))
		require.NoError(f, err)
		f.requireBalance(10, payee)
	})
}

// In these places a grain cannot store its durable calls itself, so their target does, although that waits for the caller.
func TestADurableCallReachesAGrainThatWaitsForIt(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		parent, child := f.account(), f.account()
		inParallel := Step(func(ctx context.Context, a *account) (int64, error) {
			return 0, addLaterInParallel(ctx, GetAccount(a, keyOf(parent)))
		})
		once := Step(func(ctx context.Context, a *account) (int64, error) {
			return 0, GetAccount(a, keyOf(parent)).AddLater(ctx, 1)
		})

		require.NoError(f, errOf(parent.Run(f.Context(), inParallel)), "to the grain itself")
		_, err := parent.Run(f.Context(), Step(func(ctx context.Context, a *account) (int64, error) {
			if _, err := GetAccount(a, keyOf(child)).Run(ctx, inParallel); err != nil {
				return 0, err
			}
			return GetAccount(a, keyOf(child)).Show(ctx, once)
		}))
		require.NoError(f, err)

		f.requireBalance(21, parent)
	})
}

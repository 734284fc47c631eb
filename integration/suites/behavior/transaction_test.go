package behavior

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// deposit adds one to the grain's balance, in the context's transaction or in a new one.
func deposit(ctx context.Context, self *actor) (int, error) {
	return 0, txn.Atomic(ctx, self, func(ctx context.Context) error {
		return self.balance.Update(ctx, func(balance *int) error {
			*balance++
			return nil
		})
	})
}

func (f *fixture) balanceOf(key string) int {
	read := f.step(func(ctx context.Context, self *actor) (int, error) {
		return txn.AtomicValue(ctx, self, self.balance.Read)
	})
	return f.mustRun(f.actor(key), read)
}

func TestAnErrorThatATransactionIgnoresUndoesOnlyAFailedUpdate(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		failAfterUpdate := f.step(func(ctx context.Context, self *actor) (int, error) {
			_, err := deposit(ctx, self)
			return 0, errors.Join(err, ErrDeclined)
		})
		panicAfterUpdate := f.step(func(ctx context.Context, self *actor) (int, error) {
			_, err := deposit(ctx, self)
			assert.NoError(t, err)
			panic("the method is half done")
		})
		failInUpdate := f.step(func(ctx context.Context, self *actor) (int, error) {
			return 0, self.balance.Update(ctx, func(balance *int) error {
				*balance++
				return ErrDeclined
			})
		})

		err := txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error {
			_, err := f.actor("after").Run(ctx, failAfterUpdate)
			assert.ErrorIs(t, err, ErrDeclined)

			_, err = f.actor("panic").Run(ctx, panicAfterUpdate)
			assert.ErrorIs(t, err, grains.ErrPanic)

			_, err = f.actor("in").Run(ctx, failInUpdate)
			assert.ErrorIs(t, err, ErrDeclined)

			return nil
		})
		require.NoError(t, err)

		require.Equal(t, 1, f.balanceOf("after"))
		require.Equal(t, 1, f.balanceOf("panic"))
		require.Zero(t, f.balanceOf("in"))
	})
}

func TestACallWithTheMethodsContextIsOutsideItsTransaction(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for _, audit := range []string{f.keyOn(0), f.keyOn(1)} {
			auditAndFail := f.step(func(methodCtx context.Context, self *actor) (int, error) {
				return 0, txn.Atomic(methodCtx, self, func(ctx context.Context) error {
					_, err := deposit(ctx, self)
					assert.NoError(t, err)

					_, err = GetActor(self, audit).Run(methodCtx, f.step(deposit))
					assert.NoError(t, err)

					return ErrDeclined
				})
			})

			account := f.keyOn(0)
			_, err := f.actor(account).Run(t.Context(), auditAndFail)
			require.ErrorIs(t, err, ErrDeclined)

			require.Zero(t, f.balanceOf(account))
			require.Equal(t, 1, f.balanceOf(audit))
		}
	})
}

func TestASeparateTransactionWaitsForTheLocksOfTheEnclosingOne(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		err := txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error {
			_, err := f.actor("a").Run(ctx, f.step(deposit))
			if err != nil {
				return err
			}

			_, err = f.actor("a").Run(f.timeout(time.Second), f.step(deposit))
			assert.ErrorIs(t, err, context.DeadlineExceeded)

			// The grain's silo ends the call at the same deadline.
			time.Sleep(time.Second)

			return nil
		})
		require.NoError(t, err)

		require.Equal(t, 1, f.balanceOf("a"))
	})
}

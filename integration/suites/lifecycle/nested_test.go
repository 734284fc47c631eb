package lifecycle

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// calls returns a function that runs body in a method of another account.
func (f *fixture) calls(key string, body accountFunc) accountFunc {
	return func(ctx context.Context, self *account) error { return GetAccount(self, key).Run(ctx, f.action(body)) }
}

func TestParallelCallsThatComeBackInATransactionRunOneAtATime(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		order := f.keyOn(0)
		items := []string{order, f.keyOn(0), f.keyOn(0), f.keyOn(1), f.keyOn(1), f.keyOn(2)}

		var running atomic.Int64
		increment := func(ctx context.Context, self *account) error {
			assert.EqualValues(t, 1, running.Add(1), "two turns of one grain ran at the same time")
			defer running.Add(-1)

			before, err := self.balance.Read(ctx)
			if err != nil {
				return err
			}
			time.Sleep(10 * time.Millisecond)

			return self.balance.Update(ctx, func(balance *int) error {
				*balance = before + 1
				return nil
			})
		}

		fanOut := func(ctx context.Context, self *account) error {
			var calls []func(context.Context) error
			for _, item := range items {
				callBack := f.calls(item, f.calls(order, increment))
				calls = append(calls, func(ctx context.Context) error { return callBack(ctx, self) })
			}

			return txn.Atomic(ctx, self, func(ctx context.Context) error { return grains.Parallel(ctx, calls...) })
		}

		require.NoError(t, f.run(order, fanOut))
		require.Equal(t, len(items), f.balance(order))

		// The grain has joined this transaction, and not begun it.
		require.NoError(t, txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error {
			return f.account(order).Run(ctx, f.action(fanOut))
		}))
		require.Equal(t, 2*len(items), f.balance(order))
	})
}

func TestAMethodWaitsForANestedCallWhoseFailureWasIgnored(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for silo := range 2 {
			first := f.keyOn(0)
			second := f.keyOn(silo)
			third := f.keyOn(2)

			var running atomic.Bool
			slow := func(context.Context, *account) error {
				running.Store(true)
				defer running.Store(false)
				time.Sleep(time.Second)

				return nil
			}
			impatient := func(ctx context.Context, self *account) error {
				ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				_ = f.calls(third, f.calls(first, slow))(ctx, self)

				return nil
			}

			var attempts int
			require.NoError(t, f.run(first, func(ctx context.Context, self *account) error {
				return txn.Atomic(ctx, self, func(ctx context.Context) error {
					attempts++
					if attempts > 1 {
						return nil
					}

					err := f.calls(second, impatient)(ctx, self)
					assert.False(t, running.Load(), "the method ran beside the call that is nested in its turn")

					return err
				})
			}))
			require.Equal(t, 2, attempts)
		}
	})
}

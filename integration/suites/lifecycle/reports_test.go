package lifecycle

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// These tests follow reports in the issue tracker of Orleans, github.com/dotnet/orleans.

// Issue 5331: the call timed out.
func TestOnActivateCallsItsReentrantFirstCaller(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for silo := range 3 {
			first, second := f.keyOn(0), f.keyOn(silo)
			f.on("OnActivate", second, func(ctx context.Context, self *account) error { return GetAccount(self, first).Deposit(ctx, 5) })
			callSecond := f.action(func(ctx context.Context, self *account) error { return GetAccount(self, second).Deposit(ctx, 1) })

			require.ErrorIs(t, f.account(first).Run(f.timeout(time.Second), callSecond), grains.ErrCycle)
			require.NoError(t, f.account(first).RunReentrant(f.timeout(time.Second), callSecond))
			require.Equal(t, 5, f.balance(first))
		}
	})
}

// Issues 378 and 5736: a grain's OnDeactivate timed out when it called a grain that was being deactivated too.
func TestOnDeactivateCallsAGrainThatEndsAtTheSameTime(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for silo := range 3 {
			keys := []string{f.keyOn(0), f.keyOn(silo)}
			flushed := make(chan error, 1)
			f.on("OnDeactivate", keys[0], func(ctx context.Context, self *account) error {
				flushed <- GetAccount(self, keys[1]).Deposit(ctx, 5)
				return nil
			})
			f.on("OnDeactivate", keys[1], func(ctx context.Context, _ *account) error { return sleep(ctx, 100*time.Millisecond) })

			concurrently(2, func(i int) { f.deactivate(keys[i]) })
			require.Len(t, flushed, 1)
			require.NoError(t, <-flushed)
			require.Equal(t, 5, f.balance(keys[1]))
			f.on("OnDeactivate", keys[0], nil)
		}
	})
}

// Issue 6115: transactional state could not be read during activation.
func TestOnActivateReadsOnlyCommittedState(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.eachCaller(func(caller grains.Caller, key string) {
			require.NoError(t, f.account(key).Deposit(t.Context(), 5))
			f.deactivate(key)

			cached := 0
			f.on("OnActivate", key, func(ctx context.Context, self *account) (err error) {
				cached, err = self.Balance(ctx)
				return err
			})
			require.NoError(t, txn.Atomic(t.Context(), caller, func(ctx context.Context) error { return GetAccount(caller, key).Deposit(ctx, 1) }))
			require.Equal(t, 5, cached)
			require.Equal(t, 6, f.balance(key))
		})
	})
}

// Issue 8404: OnDeactivate could not use the state after a timer had called its own grain and then deactivated it.
func TestOnDeactivateSavesAfterATimerHasEndedTheGrain(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		saved := make(chan error, 1)
		f.on("OnDeactivate", "ada", func(ctx context.Context, self *account) error {
			self.saved.Value = 7
			saved <- self.saved.Save(ctx)
			return nil
		})

		require.NoError(t, f.run("ada", func(_ context.Context, self *account) error {
			_, err := grains.After(self, time.Second, func(ctx context.Context) error {
				assert.NoError(t, GetAccount(self, "ada").Deposit(ctx, 5))
				grains.Deactivate(self)
				return nil
			}, grains.Reentrant)
			return err
		}))
		require.NoError(t, <-saved)

		f.on("OnDeactivate", "ada", nil)
		require.NoError(t, f.run("ada", func(_ context.Context, self *account) error {
			assert.Equal(t, 7, self.saved.Value)
			return nil
		}))
	})
}

// Issue 9825: a transaction that failed in one of its parallel calls broke the next transaction.
func TestAFailedFanOutLeavesNothingForTheNextTransaction(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		deposit := func(ctx context.Context, self *account, result error) error {
			calls := []func(context.Context) error{func(context.Context) error { return result }}
			for i := range 4 {
				calls = append(calls, func(ctx context.Context) error { return GetAccount(self, fmt.Sprint(i)).Deposit(ctx, 1) })
			}
			return txn.Atomic(ctx, self, func(ctx context.Context) error { return grains.Parallel(ctx, calls...) })
		}

		for range 20 {
			require.NoError(t, f.run("bank", func(ctx context.Context, self *account) error {
				assert.ErrorIs(t, deposit(ctx, self, ErrOffline), ErrOffline)
				return deposit(ctx, self, nil)
			}))
		}

		for i := range 4 {
			require.Equal(t, 20, f.balance(fmt.Sprint(i)))
		}
	})
}

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

func countDurably(ctx context.Context, self *account) error {
	return self.mailbox.CountDurable(ctx, self.Key())
}

func remindLater(ctx context.Context, self *account) error {
	return SetAccountRemind(ctx, self, grains.In(time.Hour))
}

func TestDurableCallsAndRemindersKeepTheTurn(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		cases := []struct {
			turn string
			work accountFunc
		}{{"method", countDurably}, {"method", remindLater}, {"readonly", countDurably}}

		for i, c := range cases {
			for _, locked := range []bool{false, true} {
				key := fmt.Sprint(i, "-", locked)

				var running atomic.Bool
				method := func(ctx context.Context, self *account) error {
					running.Store(true)
					defer running.Store(false)
					time.Sleep(200 * time.Millisecond)

					return c.work(ctx, self)
				}
				check := f.action(func(context.Context, *account) error {
					assert.False(t, running.Load(), "a transaction ran inside the method of %s", key)
					return nil
				})

				// One transaction may have the grain's lock when the method does its work, and another waits for the turn.
				var group sync.WaitGroup
				if locked {
					group.Go(func() {
						assert.NoError(t, txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error {
							return errors.Join(f.account(key).Deposit(ctx, 1), sleep(ctx, 500*time.Millisecond))
						}))
					})
				}
				time.Sleep(100 * time.Millisecond)
				group.Go(func() { assert.NoError(t, turns[c.turn](t.Context(), f, f.account(key), method)) })
				time.Sleep(100 * time.Millisecond)

				require.NoError(t, txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error { return f.account(key).Run(ctx, check) }))
				group.Wait()
			}
		}
	})
}

func TestADurableCallGivesWayToATransactionThatNeedsTheGrainAgain(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var method sync.WaitGroup
		var attempts int
		began := time.Now()

		require.NoError(t, txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error {
			attempts++
			require.NoError(t, f.account("ada").Deposit(ctx, 1))

			method.Go(func() { assert.NoError(t, f.run("ada", countDurably)) })
			time.Sleep(100 * time.Millisecond)

			return f.account("ada").Deposit(ctx, 1)
		}))
		method.Wait()

		require.Equal(t, 1, attempts)
		require.Less(t, time.Since(began), 500*time.Millisecond)

		time.Sleep(10 * time.Second)
		require.Equal(t, 2, f.balance("ada"))
		require.Equal(t, 1, f.tally("ada"))
	})
}

func TestATransactionMakesADurableCallBesideItsOwnSlowCall(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.eachCaller(func(caller grains.Caller, key string) {
			deposit := f.action(func(ctx context.Context, self *account) error { return self.Deposit(ctx, 1) })
			slow := f.action(func(ctx context.Context, self *account) error {
				return errors.Join(self.Deposit(ctx, 10), sleep(ctx, 2*time.Second))
			})

			target := GetAccount(caller, key)
			call := func(ctx context.Context) error { return target.Run(ctx, slow) }
			post := func(ctx context.Context) error {
				time.Sleep(100 * time.Millisecond)
				return target.RunDurable(ctx, deposit)
			}

			require.NoError(t, txn.Atomic(t.Context(), caller, func(ctx context.Context) error { return grains.Parallel(ctx, call, post) }))
			time.Sleep(5 * time.Second)
			require.Equal(t, 11, f.balance(key))
		})
	})
}

package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

func openWith100(ctx context.Context, self *account) error { return self.Deposit(ctx, 100) }

func TestEachHookCanDoWhatAMethodCan(t *testing.T) {
	for _, hook := range []string{"OnActivate", "OnDeactivate", "HandOver", "TakeOver"} {
		t.Run(hook, func(t *testing.T) {
			onCluster(t, func(t *testing.T, f *fixture) {
				key := f.keyOn(2)
				result := make(chan error, 1)
				f.on(hook, key, func(ctx context.Context, self *account) error {
					f.on(hook, key, nil)

					self.saved.Value = 7
					result <- errors.Join(self.Deposit(ctx, 100), self.saved.Save(ctx), f.doWork(ctx, self, "hook"))

					return nil
				})

				// The first call is in a transaction that only reads, and then the grain moves.
				_, err := txn.ReadAtomic(t.Context(), f.cluster, f.account(key).Balance)
				require.NoError(t, err)
				require.NoError(t, f.cluster.Stop(t.Context(), 2))

				require.Equal(t, 100, f.balance(key))
				require.NoError(t, <-result)
				require.NoError(t, f.run(key, func(_ context.Context, self *account) error {
					assert.Equal(t, 7, self.saved.Value)
					return nil
				}))

				time.Sleep(time.Minute)
				require.Equal(t, kindsOfWork, f.tally("hook"))
			})
		})
	}
}

func TestOnDeactivateOfAnIdleGrainCanDoWhatAMethodCan(t *testing.T) {
	onClusterWith(t, graintest.Config{IdleAfter: 10 * time.Second}, func(t *testing.T, f *fixture) {
		result := make(chan error, 1)
		f.on("OnDeactivate", "ada", func(ctx context.Context, self *account) error {
			f.on("OnDeactivate", "ada", nil)
			result <- errors.Join(self.Deposit(ctx, 100), f.doWork(ctx, self, "idle"))

			return nil
		})

		require.NoError(t, f.run("ada", nothing))
		require.NoError(t, <-result)

		time.Sleep(time.Minute)
		require.Equal(t, kindsOfWork, f.tally("idle"))
		require.Equal(t, 100, f.balance("ada"))
	})
}

func TestOnDeactivateGetsALockThatAnOpenTransactionHolds(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.on("OnDeactivate", "ada", openWith100)
		defer f.on("OnDeactivate", "ada", nil) // the last silo that stops has no majority

		leave := f.action(func(ctx context.Context, self *account) error {
			grains.Deactivate(self)
			return self.Deposit(ctx, 1)
		})

		var attempts atomic.Int64
		require.NoError(t, txn.Atomic(f.timeout(time.Second), f.cluster, func(ctx context.Context) error {
			if attempts.Add(1) == 1 {
				if err := f.account("ada").Run(ctx, leave); err != nil {
					return err
				}
			}

			return f.account("ada").Deposit(ctx, 10)
		}))

		require.Equal(t, 110, f.balance("ada"))
	})
}

func TestOnActivateSurvivesTheRollbackOfItsFirstCaller(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.eachCaller(func(caller grains.Caller, key string) {
			f.on("OnActivate", key, openWith100)

			err := txn.Atomic(t.Context(), caller, func(ctx context.Context) error {
				return errors.Join(GetAccount(caller, key).Deposit(ctx, 1), ErrOffline)
			})

			require.ErrorIs(t, err, ErrOffline)
			require.Equal(t, 100, f.balance(key))
		})
	})
}

func TestContendedTransactionsActivateEachGrainOnce(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const count = 30

		// Each hook also needs a grain that the waiting transactions lock.
		for i := range count {
			f.on("OnActivate", fmt.Sprint("new", i), func(ctx context.Context, self *account) error {
				return txn.Atomic(ctx, self, func(ctx context.Context) error {
					return errors.Join(GetAccount(self, "bank").Deposit(ctx, -100), self.Deposit(ctx, 100))
				})
			})
		}

		concurrently(2*count, func(i int) {
			assert.NoError(t, txn.Atomic(t.Context(), f.cluster, func(ctx context.Context) error {
				if err := f.account("bank").Deposit(ctx, -1); err != nil {
					return err
				}

				return f.account(fmt.Sprint("new", i/2)).Deposit(ctx, 1)
			}))
		})

		for i := range count {
			require.Equal(t, 102, f.balance(fmt.Sprint("new", i)))
		}
		require.Equal(t, -102*count, f.balance("bank"))
	})
}

func TestOnActivateCallsBackIntoTheWaitingTransaction(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for silo := range 2 {
			for _, beginsAtParent := range []bool{true, false} {
				parent := f.keyOn(0)
				child := f.keyOn(silo)

				f.on("OnActivate", child, func(ctx context.Context, self *account) error {
					balance, err := GetAccount(self, parent).Balance(ctx)
					assert.Zero(t, balance, "the hook saw a write that was not committed")

					return errors.Join(err, GetAccount(self, parent).Deposit(ctx, 100))
				})

				pay := f.action(func(ctx context.Context, self *account) error {
					return txn.Atomic(ctx, self, func(ctx context.Context) error {
						if err := self.Deposit(ctx, -1); err != nil {
							return err
						}

						return GetAccount(self, child).Deposit(ctx, 1)
					})
				})
				call := func(ctx context.Context) error { return f.account(parent).Run(ctx, pay) }

				ctx := f.timeout(time.Second)
				if beginsAtParent {
					require.NoError(t, call(ctx))
				} else {
					require.NoError(t, txn.Atomic(ctx, f.cluster, call))
				}

				require.Equal(t, 99, f.balance(parent))
				require.Equal(t, 1, f.balance(child))
			}
		}
	})
}

func TestCyclesThroughOnActivateFailAtOnce(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for silo := range 2 {
			parent := f.keyOn(0)
			child := f.keyOn(silo)
			callChild := func(ctx context.Context, self *account) error { return GetAccount(self, child).Deposit(ctx, 1) }
			began := time.Now()

			f.on("OnActivate", child, func(ctx context.Context, self *account) error { return GetAccount(self, parent).Deposit(ctx, 1) })
			require.ErrorIs(t, f.run(parent, callChild), grains.ErrCycle, "the hook calls a method that keeps its turn")
			require.NoError(t, f.account(parent).RunReentrant(t.Context(), f.action(callChild)))

			f.on("OnActivate", child+"-self", func(ctx context.Context, self *account) error {
				return txn.Atomic(ctx, self, func(ctx context.Context) error { return GetAccount(self, self.Key()).Deposit(ctx, 1) })
			})
			require.ErrorIs(t, f.run(child+"-self", nothing), grains.ErrCycle, "the hook calls its own grain")
			require.Less(t, time.Since(began), time.Second)
		}
	})
}

func TestOnActivateHasOnlyTheValuesOfItsFirstCaller(t *testing.T) {
	type plainKey struct{}

	onCluster(t, func(t *testing.T, f *fixture) {
		seen := make(chan context.Context, 1)
		observe := func(ctx context.Context, _ *account) error {
			deadline, _ := ctx.Deadline()
			assert.Equal(t, 5*time.Minute, time.Until(deadline))
			seen <- ctx

			return nil
		}
		ctx := context.WithValue(tenant.With(f.timeout(time.Minute), "acme"), plainKey{}, "plain")

		key := f.keyOn(0)
		f.on("OnActivate", key, observe)
		require.NoError(t, GetAccount(f.cluster.Silo(0), key).Deposit(ctx, 1))

		hook := <-seen
		require.Equal(t, "acme", tenant.Of(hook))
		require.Equal(t, "plain", hook.Value(plainKey{}))
		require.ErrorIs(t, hook.Err(), context.Canceled, "the context outlasts its hook")

		// The calling grain stores the durable call, so its delivery is the first call.
		f.on("OnActivate", "receiver", observe)
		require.NoError(t, f.account("sender").Run(ctx, f.action(func(ctx context.Context, self *account) error {
			return GetAccount(self, "receiver").RunDurable(ctx, f.action(nothing))
		})))

		hook = <-seen
		require.Equal(t, "acme", tenant.Of(hook))
		require.Empty(t, grains.CallKey(hook))
	})
}

func TestAnActivationOutlastsItsCallers(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.eachCaller(func(caller grains.Caller, key string) {
			var activations atomic.Int64
			f.on("OnActivate", key, func(ctx context.Context, _ *account) error {
				activations.Add(1)
				return sleep(ctx, 2500*time.Millisecond)
			})

			for range 2 {
				began := time.Now()
				require.ErrorIs(t, GetAccount(caller, key).Deposit(f.timeout(time.Second), 1), context.DeadlineExceeded)
				require.Equal(t, time.Second, time.Since(began))
			}

			require.NoError(t, GetAccount(caller, key).Deposit(f.timeout(time.Second), 1))
			require.Equal(t, 1, f.balance(key))
			require.EqualValues(t, 1, activations.Load())
		})
	})
}

func TestAFailedActivationFailsAllWaitingCalls(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.eachCaller(func(caller grains.Caller, key string) {
			var activations atomic.Int64
			f.on("OnActivate", key, func(context.Context, *account) error {
				activations.Add(1)
				time.Sleep(time.Second)

				return ErrOffline
			})

			deposit := func(ctx context.Context) error { return GetAccount(caller, key).Deposit(ctx, 1) }
			concurrently(30, func(i int) {
				if i%3 == 0 {
					assert.ErrorIs(t, txn.Atomic(t.Context(), caller, deposit), ErrOffline)
					return
				}

				err := deposit(t.Context())
				assert.ErrorIs(t, err, ErrOffline)
				assert.ErrorIs(t, err, grains.ErrNotExecuted)
			})
			require.EqualValues(t, 1, activations.Load())

			f.on("OnActivate", key, nil)
			require.Zero(t, f.balance(key))
		})
	})
}

func TestAnActivationTimesOut(t *testing.T) {
	onClusterWith(t, graintest.Config{ActivationTimeout: 5 * time.Second}, func(t *testing.T, f *fixture) {
		late := make(chan error, 1)
		hooks := map[time.Duration]accountFunc{
			5 * time.Second: func(ctx context.Context, _ *account) error { return sleep(ctx, time.Hour) },
			6 * time.Second: func(ctx context.Context, self *account) error {
				time.Sleep(10 * time.Second)
				late <- self.Deposit(context.WithoutCancel(ctx), 100)

				return nil
			},
		}

		for wait, hook := range hooks {
			key := f.keyOn(0)
			f.on("OnActivate", key, hook)

			began := time.Now()
			err := GetAccount(f.cluster.Silo(0), key).Deposit(t.Context(), 1)
			require.ErrorIs(t, err, grains.ErrNotExecuted)
			require.ErrorContains(t, err, "ActivationTimeout")
			require.Equal(t, wait, time.Since(began))

			f.on("OnActivate", key, nil)
			require.Zero(t, f.balance(key))
		}

		require.ErrorIs(t, <-late, grains.ErrFenced)
	})
}

func TestAShutdownDoesNotWaitForASlowActivation(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		key := f.keyOn(2)
		f.on("OnActivate", key, func(ctx context.Context, _ *account) error {
			f.on("OnActivate", key, nil)
			return sleep(ctx, time.Hour)
		})
		f.onWorker = func(ctx context.Context) error { return sleep(ctx, time.Hour) }

		require.Error(t, GetWorker(f.cluster.Silo(2), "w").Ping(f.timeout(time.Second)))
		deposited := make(chan error, 1)
		go func() { deposited <- f.account(key).Deposit(t.Context(), 1) }()
		time.Sleep(time.Second)

		began := time.Now()
		require.NoError(t, f.cluster.Stop(t.Context(), 2))
		require.Less(t, time.Since(began), 10*time.Second)

		require.NoError(t, <-deposited, "the call should go on at the next silo")
		require.Equal(t, 1, f.balance(key))
	})
}

func TestWorkersAreActivatedLikeOtherGrains(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		var activations atomic.Int64
		f.onWorker = func(ctx context.Context) error {
			attempt := activations.Add(1)
			if err := sleep(ctx, 1500*time.Millisecond); err != nil || attempt > 2 {
				return err
			}

			return ErrOffline
		}
		worker := GetWorker(f.cluster.Silo(0), "w")

		concurrently(20, func(int) { assert.ErrorIs(t, worker.Ping(t.Context()), ErrOffline) })
		require.EqualValues(t, 2, activations.Load())

		require.ErrorIs(t, worker.Ping(f.timeout(time.Second)), context.DeadlineExceeded)
		time.Sleep(time.Second)
		require.NoError(t, worker.Ping(f.timeout(time.Second)))
		require.EqualValues(t, 3, activations.Load())
	})
}

func TestAConstructorCanMakeReferences(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		require.NoError(t, f.run("ada", func(ctx context.Context, self *account) error { return self.mailbox.Count(ctx, "reference") }))
		time.Sleep(time.Second)
		require.Equal(t, 1, f.tally("reference"))

		unattached := newAccount(f.Script)
		require.ErrorContains(t, unattached.mailbox.Count(t.Context(), "reference"), "In a constructor, move this to OnActivate")

		_, err := grains.Every(unattached, time.Second, func(context.Context) error { return nil })
		require.ErrorContains(t, err, "In a constructor, move this to OnActivate")
	})
}

func TestActivationsThatOutlastTheirCallersAreBounded(t *testing.T) {
	const limit = 8

	onClusterWith(t, graintest.Config{Calls: limit}, func(t *testing.T, f *fixture) {
		require.NoError(t, f.run("active", nothing))

		var running atomic.Int64
		hang := func(ctx context.Context, _ *account) error {
			running.Add(1)
			defer running.Add(-1)

			return sleep(ctx, time.Minute)
		}

		for round := range 2 {
			for i := range 100 {
				key := fmt.Sprint(round, "-", i)
				f.on("OnActivate", key, hang)
				require.ErrorIs(t, f.account(key).Deposit(f.timeout(10*time.Millisecond), 1), context.DeadlineExceeded)
			}

			time.Sleep(time.Second)
			require.EqualValues(t, 3*limit, running.Load())
			require.NoError(t, f.run("active", nothing))

			time.Sleep(time.Minute)
		}
	})
}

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
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/txn"
)

// turns has a way to run a function in each kind of turn. The function may run later.
var turns = map[string]func(ctx context.Context, f *fixture, target Account, body accountFunc) error{
	"method": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		return target.Run(ctx, f.action(body))
	},
	"reentrant": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		return target.RunReentrant(ctx, f.action(body))
	},
	"readonly": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		return target.RunReadOnly(ctx, f.action(body))
	},
	"oneway": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		return target.RunOneWay(ctx, f.action(body))
	},
	"durable": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		return target.RunDurable(ctx, f.action(body))
	},
	"iterator": func(ctx context.Context, f *fixture, target Account, body accountFunc) (err error) {
		for _, failure := range target.Iterate(ctx, f.action(body)) {
			err = errors.Join(err, failure)
		}
		return err
	},
	"timer": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		return target.Run(ctx, f.action(func(_ context.Context, self *account) error {
			_, err := grains.After(self, 0, func(ctx context.Context) error { return body(tenant.With(ctx, "acme"), self) })
			return err
		}))
	},
	"reminder": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		f.on("Remind", target.GrainID().Key(), func(ctx context.Context, self *account) error { return body(tenant.With(ctx, "acme"), self) })
		return SetAccountRemind(ctx, target, grains.In(time.Second))
	},
	"OnActivate": func(ctx context.Context, f *fixture, target Account, body accountFunc) error {
		f.on("OnActivate", target.GrainID().Key(), body)
		return target.Run(ctx, f.action(nothing))
	},
}

// leaveBehind returns a function that starts a goroutine with its context, and returns.
func leaveBehind(delay time.Duration, result chan<- error, work accountFunc) accountFunc {
	return func(ctx context.Context, self *account) error {
		ctx = context.WithoutCancel(ctx)
		go func() {
			time.Sleep(delay)
			result <- work(ctx, self)
		}()

		return nil
	}
}

func TestAContextThatOutlivesItsTurnActsWithoutIt(t *testing.T) {
	for name, start := range turns {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(t *testing.T, f *fixture) {
				f.eachCaller(func(caller grains.Caller, key string) {
					checkTenant := f.action(func(ctx context.Context, _ *account) error {
						assert.Equal(t, "acme", tenant.Of(ctx))
						return nil
					})

					result := make(chan error, 1)
					body := leaveBehind(time.Second, result, func(ctx context.Context, self *account) error {
						assert.ErrorIs(t, self.saved.Save(ctx), grains.ErrTurnOver)
						assert.ErrorIs(t, self.saved.Load(ctx), grains.ErrTurnOver)
						assert.ErrorIs(t, self.entries.Append(ctx, 1), grains.ErrTurnOver)
						assert.ErrorIs(t, self.Deposit(ctx, 1), grains.ErrTurnOver)

						own := GetAccount(self, key)

						return errors.Join(own.Run(ctx, checkTenant), own.Deposit(ctx, 100), f.doWork(ctx, self, key))
					})

					require.NoError(t, start(tenant.With(t.Context(), "acme"), f, GetAccount(caller, key), body))
					require.NoError(t, <-result)

					time.Sleep(10 * time.Second)
					require.Equal(t, kindsOfWork, f.tally(key))
					require.Equal(t, 100, f.balance(key))
				})
			})
		})
	}
}

func TestATransactionThatIsUnderWayKeepsTheTurn(t *testing.T) {
	for name, start := range turns {
		if name == "readonly" { // it may not write
			continue
		}

		t.Run(name, func(t *testing.T) {
			onCluster(t, func(t *testing.T, f *fixture) {
				f.eachCaller(func(caller grains.Caller, key string) {
					var running atomic.Bool
					began := make(chan struct{})
					result := make(chan error, 1)

					spawn := leaveBehind(0, result, func(ctx context.Context, self *account) error {
						return txn.Atomic(ctx, self, func(ctx context.Context) error {
							if !running.Swap(true) {
								close(began)
							}
							defer running.Store(false)

							time.Sleep(time.Second)

							return errors.Join(self.Deposit(ctx, 100), self.mailbox.CountDurable(ctx, key))
						})
					})
					body := func(ctx context.Context, self *account) error {
						defer func() { <-began }()
						return spawn(ctx, self)
					}

					require.NoError(t, start(t.Context(), f, GetAccount(caller, key), body))
					<-began

					require.NoError(t, f.run(key, func(context.Context, *account) error {
						assert.False(t, running.Load(), "a turn ran beside the transaction")
						return nil
					}))
					require.NoError(t, <-result)
					require.Equal(t, 100, f.balance(key))

					time.Sleep(10 * time.Second)
					require.Equal(t, 1, f.tally(key))
				})
			})
		})
	}
}

// slowStates is a provider whose saves take a second.
type slowStates struct{ state.Memory }

func (s *slowStates) Save(ctx context.Context, by state.Owner, field state.Field, record state.Record) (string, error) {
	time.Sleep(time.Second)
	return s.Memory.Save(ctx, by, field, record)
}

func TestASaveThatIsUnderWayKeepsTheTurn(t *testing.T) {
	onClusterWith(t, graintest.Config{States: &slowStates{}}, func(t *testing.T, f *fixture) {
		result := make(chan error, 1)
		save := leaveBehind(0, result, func(ctx context.Context, self *account) error { return self.saved.Save(ctx) })
		require.NoError(t, f.run("ada", func(ctx context.Context, self *account) error {
			return errors.Join(save(ctx, self), sleep(ctx, time.Millisecond))
		}))
		require.Empty(t, result, "the reply has waited for the save")

		require.NoError(t, f.run("ada", func(ctx context.Context, self *account) error {
			assert.True(t, self.saved.IsSaved(), "a turn ran beside the save")
			return self.saved.Save(ctx)
		}))
		require.NoError(t, <-result)
	})
}

func TestDurableCallsRaceWithTheReturnOfTheirMethod(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		const count = 200

		results := make(chan error, count)
		send := leaveBehind(0, results, func(ctx context.Context, self *account) error { return self.mailbox.CountDurable(ctx, "race") })
		concurrently(count, func(i int) {
			assert.NoError(t, f.run(fmt.Sprint(i%7), func(ctx context.Context, self *account) error {
				defer time.Sleep(time.Duration(i%2) * time.Nanosecond) // lets half of the goroutines go first
				return send(ctx, self)
			}))
		})

		for range count {
			require.NoError(t, <-results)
		}

		time.Sleep(time.Minute)
		require.Equal(t, count, f.tally("race"))
	})
}

func TestAGoroutineCallsTheCallerOfItsMethod(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		for silo := range 2 {
			outer := f.keyOn(0)
			inner := f.keyOn(silo)

			result := make(chan error, 1)
			callOuter := leaveBehind(time.Second, result, func(ctx context.Context, self *account) error {
				return GetAccount(self, outer).Deposit(ctx, 1)
			})
			require.NoError(t, f.run(outer, func(ctx context.Context, self *account) error {
				return errors.Join(GetAccount(self, inner).Run(ctx, f.action(callOuter)), sleep(ctx, 2*time.Second))
			}))

			require.NoError(t, <-result)
			require.Equal(t, 1, f.balance(outer))
		}
	})
}

func TestAOneWayMethodOutlastsItsCallersDeadline(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		f.eachCaller(func(caller grains.Caller, key string) {
			result := make(chan error, 1)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			require.NoError(t, GetAccount(caller, key).RunOneWay(ctx, f.action(func(ctx context.Context, self *account) error {
				began := time.Now()
				result <- errors.Join(sleep(ctx, 20*time.Second), self.saved.Save(ctx), self.Deposit(ctx, 1))

				result <- sleep(ctx, time.Hour)
				assert.Equal(t, 30*time.Second, time.Since(began))

				return nil
			})))
			cancel()

			require.NoError(t, <-result)
			require.ErrorIs(t, <-result, context.DeadlineExceeded)
			require.Equal(t, 1, f.balance(key))
		})
	})
}

func TestATransactionInParallelCallsItsGrainAfterTheMethodHasReturned(t *testing.T) {
	onCluster(t, func(t *testing.T, f *fixture) {
		began := make(chan struct{})
		begin := sync.OnceFunc(func() { close(began) })
		result := make(chan error, 1)

		spawn := leaveBehind(0, result, func(ctx context.Context, self *account) error {
			return grains.Parallel(ctx, func(ctx context.Context) error {
				return txn.Atomic(ctx, self, func(ctx context.Context) error {
					begin()
					time.Sleep(time.Second)

					return GetAccount(self, "ada").Deposit(ctx, 1)
				})
			})
		})
		require.NoError(t, f.run("ada", func(ctx context.Context, self *account) error {
			defer func() { <-began }()
			return spawn(ctx, self)
		}))

		require.NoError(t, <-result)
		require.Equal(t, 1, f.balance("ada"))
	})
}

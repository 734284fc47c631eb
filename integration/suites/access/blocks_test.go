package access

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/txn"
)

func guessInTxn(ctx context.Context, c grains.Caller, key string) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		_, err := GetLock(c, key).Guess(ctx, 1)
		return err
	})
}

func TestTheSiloEndsASlowBlock(t *testing.T) {
	for most, config := range map[time.Duration]silo.EdgeConfig{10 * time.Second: {}, time.Second: {BlockTime: time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			c := graintest.Start(t, 3, Grains())
			ctx := t.Context()
			bob := must(open(t, new(logins).handler(c.Silo(0), config), "bob", edge.Config{}).Online(ctx))
			long, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()

			ended := make(chan error, 1)
			release := make(chan struct{})
			began := time.Now()

			go func() {
				ended <- txn.Atomic(long, bob, func(ctx context.Context) error {
					_, err := GetLock(bob, "gate").Guess(ctx, 1)
					<-release // It ignores its context.
					return err
				})
			}()

			time.Sleep(most / 2)
			_, err := GetLock(c, "gate").Guess(ctx, 1)
			assert.NoError(t, err)
			assert.InDelta(t, most, time.Since(began), float64(100*time.Millisecond), "when the other caller had the lock")

			close(release)
			err = <-ended
			assert.ErrorIs(t, err, txn.ErrAborted)
			assert.ErrorContains(t, err, "BlockTime")
			assert.EqualValues(t, 1, must(GetLock(c, "gate").Wrong(ctx)))
			assert.NoError(t, guessInTxn(ctx, bob, "gate"), "its next block has its own time")
		})
	}
}

// Bob begins a transaction four times per second. Each takes the gate, and keeps it for as long as it can.
func TestSlowBlocksKeepNobodyFromAGrain(t *testing.T) {
	const most, soon = 10 * time.Second, 100 * time.Millisecond
	for name, use := range map[string]func(context.Context, grains.Caller) error{
		"a call": func(ctx context.Context, c grains.Caller) error {
			_, err := GetLock(c, "gate").Guess(ctx, 1)
			return err
		},
		"a block": func(ctx context.Context, c grains.Caller) error { return guessInTxn(ctx, c, "gate") },
		"a block with another lock": func(ctx context.Context, c grains.Caller) error {
			return txn.Atomic(ctx, c, func(ctx context.Context) error {
				return errors.Join(guessInTxn(ctx, c, "alice"), guessInTxn(ctx, c, "gate"))
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := graintest.Start(t, 3, Grains())
				ctx, cancel := context.WithCancel(t.Context())
				online := func(at int, name string) grains.Caller {
					return must(open(t, new(logins).handler(c.Silo(at), silo.EdgeConfig{}), name, edge.Config{}).Online(ctx))
				}
				bob, alice := online(0, "bob"), online(1, "alice")
				var transactions sync.WaitGroup
				defer transactions.Wait()
				defer cancel()

				transactions.Go(func() {
					for ; ctx.Err() == nil; time.Sleep(time.Second / 4) {
						transactions.Go(func() {
							_ = txn.Atomic(ctx, bob, func(ctx context.Context) error {
								if guessInTxn(ctx, bob, "gate") == nil {
									<-ctx.Done()
								}
								return errNo
							})
						})
					}
				})

				slow := func(ctx context.Context) error { // A device takes a while to commit.
					if name == "a call" {
						return use(ctx, alice)
					}

					return txn.Atomic(ctx, alice, func(ctx context.Context) error {
						defer time.Sleep(soon / 2)
						return use(ctx, alice)
					})
				}

				time.Sleep(time.Second/2 + time.Millisecond)
				began := time.Now()
				err := slow(ctx)
				if name == "a block with another lock" && err != nil { // It has been slow with a lock too.
					err = slow(ctx)
				}

				require.NoError(t, err, "before the silo knows bob")
				assert.Less(t, time.Since(began), 2*most)

				time.Sleep(2*most + 10*time.Millisecond)
				for range 10 {
					began = time.Now()
					require.NoError(t, slow(ctx))
					assert.Less(t, time.Since(began), soon)
					time.Sleep(time.Second)
				}
			})
		})
	}
}

func TestADebtPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))

		// waited returns how long a call waits that comes in the middle of a slow transaction.
		waited := func(length time.Duration) time.Duration {
			var transaction sync.WaitGroup
			defer transaction.Wait()

			transaction.Go(func() {
				assert.NoError(t, txn.Atomic(ctx, bob, func(ctx context.Context) error {
					defer time.Sleep(length)
					return guessInTxn(ctx, bob, "gate")
				}))
			})

			time.Sleep(length / 2)
			began := time.Now()
			must(GetLock(c, "gate").Guess(ctx, 1))

			return time.Since(began).Round(time.Second / 10)
		}
		assert.Equal(t, 4*time.Second, waited(8*time.Second))
		assert.Zero(t, waited(time.Second), "the block gives way, and runs again")

		time.Sleep(2 * time.Minute)
		assert.Equal(t, time.Second/2, waited(time.Second))
	})
}

func TestManyBlocksThatWaitOweLessThanTheirHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		shop := must(c.Device("shop").Online(ctx))

		var all sync.WaitGroup
		hold := func(length time.Duration) {
			all.Go(func() {
				assert.NoError(t, txn.Atomic(ctx, bob, func(ctx context.Context) error {
					defer time.Sleep(length)
					return guessInTxn(ctx, bob, "gate")
				}))
			})

			time.Sleep(time.Second / 2)
		}

		hold(9 * time.Second)
		for i := range 10 {
			all.Go(func() {
				assert.NoError(t, txn.Atomic(ctx, shop, func(ctx context.Context) error {
					if err := guessInTxn(ctx, shop, fmt.Sprint("door ", i)); err != nil {
						return err
					}
					return guessInTxn(ctx, shop, "gate")
				}))
			})
		}

		all.Wait()
		hold(3 * time.Second)
		began := time.Now()
		require.NoError(t, guessInTxn(ctx, shop, "gate"))
		assert.Less(t, time.Since(began), time.Second)

		all.Wait()
	})
}

func TestABlockIsRefusedBeforeTheCall(t *testing.T) {
	for name, config := range map[string]graintest.Config{
		"by rules": {Rules: []rules.Rule{rules.CallAll(GetLock, rules.Anybody), rules.InBlock(GetLock, rules.Owner)}},
		"by a hook": {Authorize: func(ctx context.Context, c grains.Call) error {
			if grains.HookOf(ctx).InBlock && c.Grain.Key() != c.Principal {
				return errNo
			}
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ran atomic.Int64
				config.Silos, config.Grains = 3, Grains()
				config.Incoming = []grains.Interceptor{func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
					ran.Add(1)
					return next(ctx)
				}}

				c := graintest.StartWith(t, config)
				ctx := t.Context()
				bob := must(c.Device("bob").Online(ctx))
				for i := range 6 { // at all silos
					gate := GetLock(bob, fmt.Sprint("gate ", i))
					for _, call := range []func(context.Context) (bool, error){
						func(ctx context.Context) (bool, error) { return gate.Guess(ctx, 1) },
						func(ctx context.Context) (bool, error) { return gate.Guess(ctx, 7) },
						func(ctx context.Context) (bool, error) {
							_, err := gate.Wrong(ctx)
							return false, err
						},
					} {
						_, err := txn.AtomicValue(ctx, bob, call)
						assert.ErrorIs(t, err, grains.ErrDenied)
						_, err = txn.ReadAtomic(ctx, bob, call)
						assert.ErrorIs(t, err, grains.ErrDenied)
					}
				}

				assert.Zero(t, ran.Load(), "calls that have run")

				assert.False(t, must(GetLock(bob, "gate 0").Guess(ctx, 1)), "outside a block")
				require.NoError(t, guessInTxn(ctx, bob, "bob"))
				assert.EqualValues(t, 1, must(GetLock(bob, "bob").Wrong(ctx)))
			})
		})
	}
}

func TestABlockGetsNoResultThatItMayNotCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var guesses atomic.Int64
		c := graintest.StartWith(t, graintest.Config{
			Silos: 3, Grains: Grains(),
			// Everybody may call all locks. Transactions may change only the caller's own lock, and no variable.
			Authorize: func(_ context.Context, c grains.Call) error {
				if c.Method == "" && c.Grain.Key() != c.Principal {
					return errNo
				}
				return nil
			},
			Incoming: []grains.Interceptor{func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
				if c.Method == "Guess" {
					guesses.Add(1)
				}
				return next(ctx)
			}},
		})

		ctx := t.Context()
		bob := must(c.Device("bob").Online(ctx))
		refused := func(name string, call func(context.Context) error) {
			var inside error
			err := txn.Atomic(ctx, bob, func(ctx context.Context) error {
				inside = call(ctx)
				return errors.New("the device undoes it")
			})

			assert.Error(t, inside, name)
			assert.ErrorIs(t, err, grains.ErrDenied, name)
			assert.ErrorIs(t, err, txn.ErrAborted, name)
		}

		for _, code := range []int64{1, 2, 7} {
			refused("a guess", func(ctx context.Context) error {
				_, err := GetLock(bob, "gate").Guess(ctx, code)
				return err
			})
		}

		assert.EqualValues(t, 1, guesses.Load(), "after the first, the refusal comes before the call")

		carol := must(c.Device("carol").Online(ctx))
		peek := func(code int64) (bool, error) {
			return txn.ReadAtomic(ctx, carol, func(ctx context.Context) (bool, error) { return GetLock(carol, "gate").Guess(ctx, code) })
		}
		assert.True(t, must(peek(7)), "a call that changes nothing, of a method that is not declared so")
		assert.NoError(t, txn.Atomic(ctx, carol, func(ctx context.Context) error {
			_, err := GetLock(carol, "gate").Guess(ctx, 7)
			return err
		}))

		_, err := peek(1)
		assert.Error(t, err)
		_, err = peek(7)
		assert.ErrorIs(t, err, grains.ErrDenied, "it would find the code by trying")

		refused("through another grain", func(ctx context.Context) error {
			_, err := GetLock(bob, "bob").GuessAt(ctx, "gate", 1)
			return err
		})

		refused("a variable, through a grain", func(ctx context.Context) error { return GetLock(bob, "bob").Note(ctx, "hello") })
		began := time.Now()
		assert.False(t, must(GetLock(bob, "gate").Guess(ctx, 1)))
		assert.Less(t, time.Since(began), time.Second, "no lock is left")

		require.NoError(t, txn.Atomic(ctx, bob, func(ctx context.Context) error {
			wrong, err := GetLock(bob, "gate").Wrong(ctx)
			if err != nil {
				return err
			}

			_, err = GetLock(bob, "bob").Guess(ctx, wrong)
			return err
		}), "a readonly method of any grain, and a change of the own")

		assert.EqualValues(t, 1, must(GetLock(bob, "bob").Wrong(ctx)))
	})
}

func TestAHookReadsWhatTheBlockHasWrittenBeforeACall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: Grains(), Authorize: func(ctx context.Context, c grains.Call) error {
			if c.Variable.Key() != "comments" {
				return nil
			}

			member, err := Items.At(grains.HookOf(ctx), "members").Contains(ctx, c.Principal)
			if err == nil && !member {
				err = errNo
			}

			return err
		}})

		for name, join := range map[string]func(context.Context, grains.Caller) error{
			"ann": func(ctx context.Context, on grains.Caller) error { return Items.At(on, "members").Add(ctx, "ann") },
			"bob": func(ctx context.Context, on grains.Caller) error { return GetLock(on, "members").Note(ctx, "bob") },
		} {
			on := must(c.Device(name).Online(t.Context()))
			comment := func(ctx context.Context) error { return GetLock(on, "comments").Note(ctx, name) }
			assert.ErrorIs(t, txn.Atomic(t.Context(), on, comment), grains.ErrDenied, name)
			assert.NoError(t, txn.Atomic(t.Context(), on, func(ctx context.Context) error { return errors.Join(join(ctx, on), comment(ctx)) }), name)
		}
	})
}

func TestAHandlerForbidsBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		bob := must(open(t, new(logins).handler(c.Silo(0), silo.EdgeConfig{NoBlocks: true}), "bob", edge.Config{}).Online(ctx))
		err := txn.Atomic(ctx, bob, func(context.Context) error {
			t.Error("the function runs")
			return nil
		})
		assert.ErrorIs(t, err, grains.ErrDenied)
		assert.ErrorIs(t, err, txn.ErrAborted)
		assert.False(t, must(GetLock(bob, "gate").Guess(ctx, 1)), "a grain begins its own")
		assert.NoError(t, guessInTxn(ctx, must(c.Device("alice").Online(ctx)), "gate"), "at another handler")
	})
}

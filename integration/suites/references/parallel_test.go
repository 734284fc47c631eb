package references

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

type call = func(context.Context) error

// onCluster runs a test on three silos, with a fake clock.
func onCluster(t *testing.T, test func(t *testing.T, c *graintest.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, graintest.Start(t, 3, Grains())) })
}

// sleep returns a step that takes the given time, unless its context ends.
func sleep(d time.Duration) int {
	return Step(func(ctx context.Context, _ *runner) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// forEach returns n functions, each for a runner of its own.
func forEach(c grains.Caller, n int, do func(ctx context.Context, other Runner) error) []call {
	var calls []call
	for i := range n {
		other := GetRunner(c, fmt.Sprint(i))
		calls = append(calls, func(ctx context.Context) error { return do(ctx, other) })
	}

	return calls
}

func addOne(ctx context.Context, to Runner) error {
	_, err := to.Add(ctx, 1)
	return err
}

func requireBalances(t *testing.T, c grains.Caller, n int, want int64) {
	t.Helper()

	for i := range n {
		balance, err := GetRunner(c, fmt.Sprint(i)).Add(t.Context(), 0)
		require.NoError(t, err)
		require.Equal(t, want, balance, "runner %d", i)
	}
}

func TestParallelJoinsErrorsInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first, second := errors.New("first"), errors.New("second")
		began := time.Now()

		err := grains.Parallel(t.Context(),
			func(context.Context) error {
				time.Sleep(2 * time.Second)
				return first
			},
			func(context.Context) error {
				time.Sleep(3 * time.Second)
				return nil
			},
			func(context.Context) error { return second })

		require.EqualError(t, err, "first\nsecond")
		require.ErrorIs(t, err, second)
		require.Equal(t, 3*time.Second, time.Since(began))
		require.NoError(t, grains.Parallel(t.Context()))
	})
}

func TestParallelNeverRunsTheMethodBesideAnotherTurn(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		var inside, overlaps, others atomic.Int64
		work := func() {
			if inside.Add(1) > 1 {
				overlaps.Add(1)
			}
			time.Sleep(10 * time.Millisecond)
			inside.Add(-1)
		}

		star := GetRunner(c, "star")
		other := Step(func(context.Context, *runner) error {
			work()
			others.Add(1)
			return nil
		})
		fanOut := Step(func(ctx context.Context, self *runner) error {
			for range 3 {
				work()
				before := others.Load()
				err := grains.Parallel(ctx, forEach(self, 5, func(ctx context.Context, to Runner) error {
					return errors.Join(to.Plain(ctx, sleep(50*time.Millisecond)), to.Plain(ctx, sleep(50*time.Millisecond)))
				})...)
				assert.NoError(t, err)
				assert.Greater(t, others.Load(), before, "no other call ran during the wait")
				work()
			}
			return nil
		})

		var callers sync.WaitGroup
		callers.Go(func() {
			for range 200 {
				assert.NoError(t, star.Plain(t.Context(), other))
			}
		})
		require.NoError(t, star.Reentrant(t.Context(), fanOut))
		callers.Wait()

		require.Zero(t, overlaps.Load())
	})
}

func TestParallelCallsMayCallBackOnlyIntoAReentrantMethod(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		callBack := Step(func(ctx context.Context, self *runner) error {
			return GetRunner(self, "star").Plain(ctx, sleep(time.Millisecond))
		})
		fanOut := Step(func(outer context.Context, self *runner) error {
			// The functions nest, and use the method's context instead of their own.
			return grains.Parallel(outer, forEach(self, 6, func(_ context.Context, to Runner) error {
				return grains.Parallel(outer, func(context.Context) error { return to.Plain(outer, callBack) })
			})...)
		})

		require.NoError(t, GetRunner(c, "star").Reentrant(t.Context(), fanOut))
		require.ErrorIs(t, GetRunner(c, "star").Plain(t.Context(), fanOut), grains.ErrCycle)
	})
}

func TestParallelKeepsTheTurn(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		var waiting atomic.Bool
		wait := func(ctx context.Context) error {
			waiting.Store(true)
			defer waiting.Store(false)

			return grains.Parallel(ctx, func(ctx context.Context) error {
				grains.Receive(ctx, time.After(time.Second))
				return nil
			})
		}
		plain := Step(func(ctx context.Context, _ *runner) error { return wait(ctx) })
		inTransaction := Step(func(ctx context.Context, self *runner) error { return txn.Atomic(ctx, self, wait) })
		other := Step(func(context.Context, *runner) error {
			assert.False(t, waiting.Load(), "another call ran during the wait")
			return nil
		})

		star := GetRunner(c, "star")
		for _, begin := range []func() error{
			func() error { return star.Plain(t.Context(), plain) },
			func() error { return star.Reentrant(t.Context(), inTransaction) },
		} {
			var caller sync.WaitGroup
			caller.Go(func() { assert.NoError(t, begin()) })
			time.Sleep(500 * time.Millisecond)

			require.True(t, waiting.Load())
			require.NoError(t, star.Plain(t.Context(), other))
			caller.Wait()
		}
	})
}

func TestParallelCallsInATransactionCommitOrAbortTogether(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		pay := func(last error) int {
			return Step(func(ctx context.Context, self *runner) error {
				return txn.Atomic(ctx, self, func(ctx context.Context) error {
					calls := append(forEach(self, 6, addOne), func(context.Context) error { return last })
					return grains.Parallel(ctx, calls...)
				})
			})
		}

		require.ErrorContains(t, GetRunner(c, "bank").Reentrant(t.Context(), pay(errors.New("declined"))), "declined")
		requireBalances(t, c, 6, 0)

		require.NoError(t, GetRunner(c, "bank").Reentrant(t.Context(), pay(nil)))
		requireBalances(t, c, 6, 1)
	})
}

func TestParallelFunctionsBeginTransactionsAndMakeDurableCalls(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		work := Step(func(ctx context.Context, self *runner) error {
			shared := GetRunner(self, "shared")
			return grains.Parallel(ctx, forEach(self, 6, func(ctx context.Context, to Runner) error {
				err := txn.Atomic(ctx, self, func(ctx context.Context) error {
					return errors.Join(addOne(ctx, to), addOne(ctx, shared), to.AddLater(ctx, 10))
				})
				return errors.Join(err, to.AddLater(ctx, 100))
			})...)
		})

		require.NoError(t, GetRunner(c, "bank").Reentrant(t.Context(), work))
		require.NoError(t, GetRunner(c, "bank").Plain(t.Context(), work))
		time.Sleep(10 * time.Second)

		requireBalances(t, c, 6, 222)
		total, err := GetRunner(c, "shared").Add(t.Context(), 0)
		require.NoError(t, err)
		require.EqualValues(t, 12, total)
	})
}

func TestParallelFunctionsCannotUseTheStateOfTheirGrain(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		work := Step(func(ctx context.Context, self *runner) error {
			return grains.Parallel(ctx, func(ctx context.Context) error {
				_, err := self.Add(ctx, 1)
				return err
			})
		})

		require.ErrorContains(t, GetRunner(c, "0").Reentrant(t.Context(), work), "cannot use the state of the grain that runs it")
		requireBalances(t, c, 1, 0)
	})
}

func TestParallelRaisesAPanicInTheMethod(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		var finished atomic.Bool
		work := Step(func(ctx context.Context, _ *runner) error {
			return grains.Parallel(ctx,
				func(context.Context) error { panic("out of stock") },
				func(context.Context) error {
					time.Sleep(time.Second)
					finished.Store(true)
					return nil
				})
		})

		err := GetRunner(c, "star").Reentrant(t.Context(), work)
		require.ErrorIs(t, err, grains.ErrPanic)
		require.ErrorContains(t, err, "out of stock")
		require.True(t, finished.Load())
		require.NoError(t, GetRunner(c, "star").Plain(t.Context(), sleep(0)))
	})
}

func TestParallelRepeatsGoexit(t *testing.T) {
	t.Parallel()

	returned := false
	var caller sync.WaitGroup
	caller.Go(func() {
		_ = grains.Parallel(t.Context(), func(context.Context) error {
			runtime.Goexit()
			return nil
		})
		returned = true
	})
	caller.Wait()

	require.False(t, returned)
}

func TestParallelStopsTheOthersAfterTheFirstAnswer(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		race := Step(func(ctx context.Context, self *runner) error {
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()

			calls := forEach(self, 6, func(ctx context.Context, to Runner) error { return to.Plain(ctx, sleep(9*time.Second)) })
			calls = append(calls, func(ctx context.Context) error {
				defer cancel()
				return GetRunner(self, "fast").Plain(ctx, sleep(10*time.Millisecond))
			})
			assert.ErrorIs(t, grains.Parallel(ctx, calls...), context.Canceled)

			return nil
		})

		began := time.Now()
		require.NoError(t, GetRunner(c, "star").Reentrant(t.Context(), race))
		require.Less(t, time.Since(began), time.Second)
	})
}

func TestParallelDoesNotOverloadAGrain(t *testing.T) {
	onCluster(t, func(t *testing.T, c *graintest.Cluster) {
		var served atomic.Int64
		serve := Step(func(context.Context, *runner) error {
			if served.Add(1) == 1 {
				time.Sleep(time.Second) // the other calls queue up meanwhile
			}
			return nil
		})
		fanOut := Step(func(ctx context.Context, self *runner) error {
			popular := GetRunner(self, "popular")
			return grains.Parallel(ctx, forEach(self, 3000, func(ctx context.Context, _ Runner) error { return popular.Plain(ctx, serve) })...)
		})

		require.NoError(t, GetRunner(c, "star").Reentrant(t.Context(), fanOut))
		require.EqualValues(t, 3000, served.Load())
	})
}

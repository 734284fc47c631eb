package atomicity

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// uses returns everything that a transaction can do with an account, by name.
func uses(c grains.Caller, key string) map[string]func(context.Context) error {
	to := GetAccount(c, key)
	return map[string]func(context.Context) error{
		"a call":               func(ctx context.Context) error { return errOf(to.Add(ctx, 1)) },
		"a durable call":       func(ctx context.Context) error { return to.AddLater(ctx, 1) },
		"an event":             func(ctx context.Context) error { return Receipts.At(c, key).Publish(ctx, 1) },
		"a variable's write":   func(ctx context.Context) error { return Counts.At(c, key).Add(ctx, 1) },
		"a nested transaction": func(ctx context.Context) error { return txn.Atomic(ctx, c, func(context.Context) error { return nil }) },
	}
}

func TestAFinishedTransactionRefusesItsContext(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		payer, payee := f.account(), f.account()
		var kept context.Context
		require.NoError(f, txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error {
			kept = context.WithoutCancel(ctx)
			return errOf(payer.Add(ctx, 5))
		}))

		for name, use := range uses(f.caller, keyOf(payee)) {
			assert.ErrorIs(f, use(kept), txn.ErrAborted, name)
		}
		f.requireBalance(5, payer)
		f.requireBalance(0, payee)
	})
}

// The method cannot know whether its caller is in a transaction, nor for how long that goes on.
func TestAMethodsGoroutineCannotJoinTheTransactionLater(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		for _, callerGoesOn := range []time.Duration{0, time.Second} {
			shop, payee := f.account(), f.account()
			done := make(chan struct{})
			order := Step(func(ctx context.Context, a *account) (int64, error) {
				go func() {
					defer close(done)

					time.Sleep(100 * time.Millisecond)
					late := context.WithoutCancel(ctx)
					for name, use := range uses(a, keyOf(payee)) {
						assert.ErrorIs(f, use(late), txn.ErrAborted, name)
					}

					assert.Error(f, errOf(a.add(late, 100)), "the grain's own state")
				}()

				return a.Add(ctx, 5)
			})

			require.NoError(f, txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error {
				defer time.Sleep(callerGoesOn)
				return errOf(shop.Run(ctx, order))
			}))

			<-done
			f.requireBalance(5, shop)
			f.requireBalance(0, payee)
		}
	})
}

func TestAnUnfinishedCallRollsTheTransactionBack(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		payer, payee := f.account(), f.account()
		credited := make(chan error, 100)
		transfer := func(ctx context.Context, c grains.Caller) error {
			go func() { credited <- errOf(GetAccount(c, keyOf(payee)).Run(context.WithoutCancel(ctx), addSlowly(100))) }()
			time.Sleep(100 * time.Millisecond)
			return errOf(GetAccount(c, keyOf(payer)).Add(ctx, -100))
		}

		inMethod := Step(func(ctx context.Context, a *account) (int64, error) { return 0, transfer(ctx, a) })
		inOwnTransaction := Step(func(ctx context.Context, a *account) (int64, error) {
			return 0, txn.Atomic(ctx, a, func(ctx context.Context) error { return transfer(ctx, a) })
		})

		for name, run := range map[string]func() error{
			"the atomic block": func() error {
				return txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error { return transfer(ctx, f.caller) })
			},
			"a grain's atomic block": func() error { return errOf(f.account().Run(f.Context(), inOwnTransaction)) },
			"a method, although its caller goes on": func() error {
				return txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error {
					defer time.Sleep(2 * time.Second)
					return errOf(f.account().Run(ctx, inMethod))
				})
			},
		} {
			err := run()
			require.ErrorIs(f, err, txn.ErrUnfinishedCall, name)
			require.ErrorIs(f, err, txn.ErrAborted, name)
			require.Error(f, <-credited, name)

			f.requireBalance(0, payer)
			f.requireBalance(0, payee)
			require.Empty(f, credited, "%s has run once", name)
		}
	})
}

func TestAnErrorComesBeforeAnUnfinishedCall(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		payee := f.account()
		declined := errors.New("declined")
		err := txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error {
			go func() { _, _ = payee.Run(ctx, addSlowly(100)) }()
			time.Sleep(100 * time.Millisecond)
			return declined
		})
		require.Equal(f, declined, err)

		f.requireBalance(0, payee)
	})
}

// errgroup cancels the other calls when one fails. That must not look like a lost connection, after which the atomic block runs
// again.
func TestAnErrorComesBeforeTheCallsThatItCancels(t *testing.T) {
	declined := errors.New("declined")
	untilCancelled := Step(func(ctx context.Context, a *account) (int64, error) {
		_, err := a.Add(ctx, 100)
		<-ctx.Done()
		return 0, errors.Join(err, ctx.Err())
	})

	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		payee := f.account()
		attempts := 0
		err := txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error {
			attempts++
			ctx, cancel := context.WithCancel(ctx)
			done := make(chan error)
			go func() { done <- errOf(payee.Run(ctx, untilCancelled)) }()
			time.Sleep(100 * time.Millisecond)
			cancel()
			<-done

			return declined
		})
		require.Equal(f, declined, err)
		require.Equal(f, 1, attempts)

		f.requireBalance(0, payee)
	})
}

// grains.Parallel joins the error with those of the cancelled calls, which look like a lost connection.
func TestAnErrorThatIsJoinedWithCancelledCallsEndsTheTransaction(t *testing.T) {
	declined := errors.New("declined")
	order := func(ctx context.Context, payee Account) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		pay := func(ctx context.Context) error { return errOf(payee.Run(ctx, addSlowly(100))) }
		decline := func(context.Context) error {
			time.Sleep(100 * time.Millisecond)
			cancel()
			return declined
		}
		return grains.Parallel(ctx, pay, decline)
	}

	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		shop, payee := f.account(), f.account()
		inMethod := Step(func(ctx context.Context, a *account) (int64, error) {
			return 0, order(ctx, GetAccount(a, keyOf(payee)))
		})

		for name, block := range map[string]func(context.Context) error{
			"the atomic block": func(ctx context.Context) error { return order(ctx, payee) },
			"a method":         func(ctx context.Context) error { return errOf(shop.Run(ctx, inMethod)) },
		} {
			err := txn.Atomic(f.within(10*time.Second), f.caller, block)
			require.ErrorContains(f, err, "declined", name)
		}
		f.requireBalance(0, payee)
	})
}

// Nothing can be lost there, so the first of several answers may win.
func TestAReadOnlyTransactionNeedNotWaitForItsCalls(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		slow := Step(func(context.Context, *account) (int64, error) {
			time.Sleep(time.Second)
			return 0, nil
		})

		_, err := txn.ReadAtomic(f.Context(), f.caller, func(ctx context.Context) (int64, error) {
			go func() { _, _ = f.account().Show(ctx, slow) }()
			time.Sleep(100 * time.Millisecond)
			return f.account().Balance(ctx)
		})
		require.NoError(f, err)

		time.Sleep(2 * time.Second)
	})
}

func TestTheTransactionOfAReadOnlyMethodChangesNothing(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		payee := f.account()
		_, err := f.account().Show(f.Context(), Step(func(ctx context.Context, a *account) (int64, error) {
			for name, use := range uses(a, keyOf(payee)) {
				if name != "a nested transaction" {
					assert.ErrorIs(f, txn.Atomic(ctx, a, use), txn.ErrReadOnly, name)
				}
			}
			return txn.AtomicValue(ctx, a, GetAccount(a, keyOf(payee)).Balance)
		}))
		require.NoError(f, err)

		f.requireBalance(0, payee)
		count, err := Counts.At(f.cluster, keyOf(payee)).Value(f.Context())
		require.NoError(f, err)
		require.Zero(f, count)
	})
}

func TestATransactionCallsAGrainAgainAfterItsDeactivate(t *testing.T) {
	closeAccount := Step(func(ctx context.Context, a *account) (int64, error) {
		a.note.Value = "only in memory"
		grains.Deactivate(a)
		return a.Add(ctx, 1)
	})

	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		closed := f.account()
		require.NoError(f, txn.Atomic(f.within(time.Second), f.caller, func(ctx context.Context) error {
			return errors.Join(errOf(closed.Run(ctx, closeAccount)), errOf(closed.Add(ctx, 10)))
		}))
		f.requireBalance(11, closed)

		_, err := closed.Run(f.Context(), Step(func(_ context.Context, a *account) (int64, error) {
			assert.Empty(f, a.note.Value, "the activation has not ended")
			return 0, nil
		}))
		require.NoError(f, err)
	})
}

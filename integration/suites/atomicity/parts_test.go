package atomicity

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// payment adds 50 to an account, through the Caller that the reference was made with.
type payment func(ctx context.Context, c grains.Caller, payee Account) error

// payments returns the ways in which a method can pay.
func payments() map[string]payment {
	return map[string]payment{
		"a call": func(ctx context.Context, _ grains.Caller, payee Account) error { return errOf(payee.Add(ctx, 50)) },
		"an idempotent call": func(ctx context.Context, _ grains.Caller, payee Account) error {
			return errOf(payee.AddDoubled(ctx, 50))
		},
		"a chain of calls": func(ctx context.Context, c grains.Caller, payee Account) error {
			return errOf(GetAccount(c, "broker").Run(ctx, pay(payee)))
		},
		"a chain through an idempotent call": func(ctx context.Context, c grains.Caller, payee Account) error {
			return errOf(GetAccount(c, "broker").Repeat(ctx, pay(payee)))
		},
		"a durable call": func(ctx context.Context, _ grains.Caller, payee Account) error { return payee.AddLater(ctx, 50) },
		"a transaction": func(ctx context.Context, c grains.Caller, payee Account) error {
			return txn.Atomic(ctx, c, func(ctx context.Context) error { return errOf(payee.Add(ctx, 50)) })
		},
	}
}

// pay is a step that adds 50 to an account.
func pay(payee Account) int {
	return Step(func(ctx context.Context, a *account) (int64, error) { return GetAccount(a, keyOf(payee)).Add(ctx, 50) })
}

// nodes returns Callers that a method can use in place of its grain. The silo is that of the grain in some rounds.
func (f *fixture) nodes() map[string]grains.Caller {
	return map[string]grains.Caller{"a silo": f.cluster.Silo(0), "a client": f.cluster}
}

// requirePaidOnce runs a test for each node and each way to pay, all at the same time. Each must pay exactly once.
func (f *fixture) requirePaidOnce(test func(name string, makePayment func(context.Context) error)) {
	var tests sync.WaitGroup
	payees := map[string]Account{}
	for through, node := range f.nodes() {
		for way, makePayment := range payments() {
			name := way + " through " + through
			payee := GetAccount(node, keyOf(f.account()))
			payees[name] = payee
			tests.Go(func() { test(name, func(ctx context.Context) error { return makePayment(ctx, node, payee) }) })
		}
	}

	tests.Wait()
	time.Sleep(3 * time.Second) // for durable calls

	for name, payee := range payees {
		balance, err := payee.Balance(f.Context())
		require.NoError(f, err, name)
		assert.EqualValues(f, 50, balance, name)
	}
}

func TestARetryDoesNotRepeatWhatAMethodDidThroughANode(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		f.requirePaidOnce(func(name string, makePayment func(context.Context) error) {
			payer := f.account()
			step := Step(func(ctx context.Context, _ *account) (int64, error) {
				defer time.Sleep(2 * time.Second)
				return 0, makePayment(ctx)
			})

			err := errOf(payer.Run(f.within(time.Second), step))
			if id, unknown := txn.IDOf(err); unknown {
				assert.ErrorIs(f, errOf(payer.Run(txn.Retry(f.Context(), id), step)), txn.ErrReplyLost, name)
			} else { // A local call waits for its method.
				assert.NoError(f, err, name)
			}
		})
	})
}

// The retry comes while the first execution is still running. Only one of the two may pay.
func TestARetryFencesWhatAMethodDoesThroughANode(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		f.requirePaidOnce(func(name string, makePayment func(context.Context) error) {
			payer := f.account()
			step := Step(func(ctx context.Context, _ *account) (int64, error) {
				time.Sleep(2 * time.Second)
				return 7, makePayment(context.WithoutCancel(ctx))
			})

			result, err := payer.Run(f.within(time.Second), step)
			if id, unknown := txn.IDOf(err); unknown {
				result, err = payer.Run(txn.Retry(f.Context(), id), step)
			}

			assert.NoError(f, err, name)
			assert.EqualValues(f, 7, result, name)
		})
	})
}

func TestAMethodCanUseAClientWhileItsSiloShutsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: 3, Grains: Grains()})
		f := &fixture{T: t, cluster: c, caller: c}

		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() {
			time.Sleep(time.Second)
			assert.NoError(t, c.Stop(t.Context(), 1))
		})

		f.requirePaidOnce(func(name string, makePayment func(context.Context) error) {
			step := Step(func(ctx context.Context, _ *account) (int64, error) {
				time.Sleep(3 * time.Second)
				return 0, makePayment(ctx)
			})
			assert.NoError(f, errOf(f.accountAt(1).Run(f.Context(), step)), name)
		})
	})
}

// accountAt returns a new account on the i-th silo.
func (f *fixture) accountAt(i int) Account {
	for {
		a := f.account()
		if owner, _ := f.cluster.View().Owner(a.GrainID()); owner.Addr == f.cluster.Silo(i).Addr() {
			return a
		}
	}
}

func TestACallThatHasOnlyReadThroughANodeRunsAgain(t *testing.T) {
	fromEverywhere(t, lossy, func(f *fixture) {
		for name, node := range f.nodes() {
			reader, other := f.account(), GetAccount(node, "other")
			step := Step(func(ctx context.Context, _ *account) (int64, error) {
				ctx = losing.With(ctx, "")
				return 7, errors.Join(errOf(other.Balance(ctx)), errOf(txn.AtomicValue(ctx, node, other.Balance)))
			})

			id, unknown := f.lose(func(ctx context.Context) error { return errOf(reader.Run(ctx, step)) })
			if unknown {
				result, err := reader.Run(txn.Retry(f.Context(), id), step)
				require.NoError(f, err, name)
				require.EqualValues(f, 7, result, name)
			}
		}
	})
}

func TestAbortedCoversWhatAMethodDidThroughAnotherCaller(t *testing.T) {
	changes := payments()
	changes["a one-way call"] = func(ctx context.Context, _ grains.Caller, payee Account) error { return payee.Poke(ctx) }
	changes["a variable's write"] = func(ctx context.Context, c grains.Caller, _ Account) error { return Counts.At(c, "any").Add(ctx, 1) }

	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		for way, change := range changes {
			step := Step(func(ctx context.Context, _ *account) (int64, error) {
				assert.NoError(f, change(ctx, f.caller, f.account()), way)
				return 0, txn.ErrAborted
			})

			err := errOf(f.account().Run(f.Context(), step))
			require.ErrorContains(f, err, "an earlier part of the call has taken effect", way)
			require.NotErrorIs(f, err, txn.ErrAborted, way)
		}
	})
}

// The method's silo makes such a call. The called grain must not take it for one of a silo, nor of a session.
func TestACallThroughAClientHasTheOriginOfThatClient(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		var origins []grains.Origin
		note := Step(func(ctx context.Context, _ *account) (int64, error) {
			origins = append(origins, grains.OriginOf(ctx))
			return 0, nil
		})
		called := GetAccount(f.cluster, keyOf(f.account()))
		inMethod := Step(func(ctx context.Context, _ *account) (int64, error) { return called.Run(ctx, note) })

		require.NoError(f, errOf(called.Run(f.Context(), note)))
		require.NoError(f, errOf(f.account().Run(f.Context(), inMethod)))
		require.Equal(f, origins[0], origins[1])
	})
}

// An id would invite a retry of the inner call, which could not tell what that call has committed.
func TestAPartOfACallHasNoIDOfItsOwn(t *testing.T) {
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		slow := GetAccount(f.cluster, keyOf(f.account()))
		step := Step(func(ctx context.Context, _ *account) (int64, error) {
			for _, call := range []func(context.Context, int) (int64, error){slow.Run, slow.Repeat} {
				hurried, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				err := errOf(call(hurried, addSlowly(0)))
				cancel()

				_, hasID := txn.IDOf(err)
				assert.ErrorIs(f, err, grains.ErrUnknown)
				assert.False(f, hasID)
				time.Sleep(2 * time.Second)
			}
			return 0, nil
		})
		require.NoError(f, errOf(f.account().Run(f.Context(), step)))
	})
}

func TestARetryFinishesAnIdempotentMethod(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 0, "several ledgers": 3} {
		t.Run(name, func(t *testing.T) {
			fromEverywhere(t, graintest.Config{Ledgers: ledgers}, func(f *fixture) {
				order := f.account()
				slow := Step(func(context.Context, *account) (int64, error) {
					time.Sleep(2 * time.Second)
					return 0, nil
				})

				id, unknown := txn.IDOf(errOf(order.Checkout(f.within(time.Second), slow)))
				f.requireBalance(50, order)
				if !unknown { // A local call waits for its method.
					return
				}

				outcome, err := txn.Outcome(f.Context(), f.caller, id)
				require.NoError(f, err)
				require.Equal(f, txn.Committed, outcome)

				balance, err := order.Checkout(txn.Retry(f.Context(), id), slow)
				require.NoError(f, err)
				require.EqualValues(f, 100, balance)
				f.requireBalance(100, order)
			})
		})
	}
}

func TestAnIdempotentMethodIsFinishedAfterACrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		f := &fixture{T: t, cluster: c, caller: c}
		order := f.accountAt(1)

		between := make(chan struct{}, 2) // one for each execution
		step := Step(func(context.Context, *account) (int64, error) {
			between <- struct{}{}
			time.Sleep(time.Second)
			return 0, nil
		})
		go func() {
			<-between
			c.Kill(1)
		}()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		balance, err := order.Checkout(ctx, step)
		require.NoError(t, err)
		require.EqualValues(t, 100, balance)
		require.Len(t, between, 1, "the method has run twice")
	})
}

func TestTheOnlyTransactionOfAnIdempotentMethodCommitsOnce(t *testing.T) {
	fromEverywhere(t, lossy, func(f *fixture) {
		payee := f.account()
		id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.AddDoubled(ctx, 50)) })
		if unknown {
			require.ErrorIs(f, errOf(payee.AddDoubled(txn.Retry(f.Context(), id), 50)), txn.ErrReplyLost)
		}

		f.requireBalance(50, payee)
	})
}

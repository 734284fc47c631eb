package atomicity

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/txn"
)

// losing is a request value. The reply of a call that has it is lost.
var losing = grains.NewValue[string]("atomicity.losing")

// lossy is a cluster whose callers lose replies on request, like those whose connection breaks.
var lossy = graintest.Config{Incoming: []grains.Interceptor{
	func(ctx context.Context, call grains.CallInfo, next func(context.Context) error) error {
		if losing.Of(ctx) != "" && call.Caller.IsZero() {
			defer time.Sleep(2 * time.Second)
		}
		return next(ctx)
	},
}}

// lose makes a call whose reply comes too late, and returns its id. It reports false for a local call, which waits for its reply.
func (f *fixture) lose(call func(context.Context) error) (txn.ID, bool) {
	f.Helper()
	err := call(losing.With(f.within(time.Second), "yes"))
	time.Sleep(5 * time.Second)

	id, unknown := txn.IDOf(err)
	if _, isSilo := f.caller.(*silo.Silo); !isSilo {
		require.True(f, unknown, err)
	}
	return id, unknown
}

func TestARetryGetsTheReplyOfTheOnlyWritingTransaction(t *testing.T) {
	declined := errors.New("declined")
	before := map[string]func(context.Context, *account) error{
		"nothing": func(context.Context, *account) error { return nil },
		"a read":  func(ctx context.Context, a *account) error { return errOf(a.Balance(ctx)) },
		"a planned read, which needs a ledger entry": func(ctx context.Context, a *account) error {
			other := GetAccount(a, "other")
			return txn.Planned(ctx, a, txn.Plan{other}, func(ctx context.Context) error { return errOf(other.Balance(ctx)) })
		},
		"a rollback": func(ctx context.Context, a *account) error {
			_ = txn.Atomic(ctx, a, func(ctx context.Context) error { return errors.Join(errOf(a.add(ctx, 7)), declined) })
			return nil
		},
	}

	fromEverywhere(t, lossy, func(f *fixture) {
		for name, first := range before {
			for _, pause := range []time.Duration{0, 2 * time.Second} { // The call ends after its write, or before it.
				payee := f.account()
				deposit := Step(func(ctx context.Context, a *account) (int64, error) {
					if err := first(ctx, a); err != nil {
						return 0, err
					}
					time.Sleep(pause)
					return a.Add(ctx, 50)
				})
				id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.Run(ctx, deposit)) })
				if !unknown {
					continue
				}

				balance, err := payee.Run(txn.Retry(f.Context(), id), deposit)
				require.NoError(f, err, name)
				require.EqualValues(f, 50, balance, name)
				f.requireBalance(50, payee)
			}
		}
	})
}

// An interceptor's error says nothing about what the method returns.
func TestAnInterceptorThatReportsATimeoutLeavesRepliesKept(t *testing.T) {
	timeout := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
		return cmp.Or(next(ctx), ctx.Err())
	}

	fromEverywhere(t, graintest.Config{Incoming: append([]grains.Interceptor{timeout}, lossy.Incoming...)}, func(f *fixture) {
		payee := f.account()
		id, unknown := txn.IDOf(errOf(payee.Add(losing.With(f.within(time.Second), "yes"), 50)))
		time.Sleep(5 * time.Second)
		if unknown {
			balance, err := payee.Add(txn.Retry(f.Context(), id), 50)
			require.NoError(f, err)
			require.EqualValues(f, 50, balance)
		}
		f.requireBalance(50, payee)
	})
}

func TestAReplyWithAMapIsKept(t *testing.T) {
	fromEverywhere(t, lossy, func(f *fixture) {
		payee := f.account()
		id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.Statement(ctx, 50)) })
		if unknown {
			lines, err := payee.Statement(txn.Retry(f.Context(), id), 50)
			require.NoError(f, err)
			require.Len(f, lines, 20)
		}
	})
}

// Readers that meet writers need ledger entries. Those must not count as the commit of their calls.
func TestACallThatOnlyReadsHasNotCommitted(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 0, "several ledgers": 3} {
		t.Run(name, func(t *testing.T) {
			config := lossy
			config.Ledgers = ledgers

			fromEverywhere(t, config, func(f *fixture) {
				busy := GetAccount(f.cluster, "busy")
				read := Step(func(ctx context.Context, a *account) (int64, error) {
					return txn.AtomicValue(ctx, a, GetAccount(a, "busy").Balance)
				})
				planned := Step(func(ctx context.Context, a *account) (int64, error) {
					other := GetAccount(a, "busy")
					return txn.PlannedValue(ctx, a, txn.Plan{other}, other.Balance)
				})

				var writers sync.WaitGroup
				for range 10 {
					writers.Go(func() { assert.NoError(f, errOf(busy.Add(f.Context(), 1))) })
				}

				for _, step := range []int{read, planned} {
					id, unknown := f.lose(func(ctx context.Context) error { return errOf(f.account().Run(ctx, step)) })
					if unknown {
						outcome, err := txn.Outcome(f.Context(), f.caller, id)
						require.NoError(f, err)
						require.Equal(f, txn.Aborted, outcome)
					}
				}

				writers.Wait()
			})
		})
	}
}

func TestARetryGetsNoReplyThatTheMethodDidNotReturn(t *testing.T) {
	for name, rest := range map[string]func(ctx context.Context, a *account, balance int64) (int64, error){
		"another value": func(_ context.Context, _ *account, balance int64) (int64, error) { return balance + 1, nil },
		"an error":      func(context.Context, *account, int64) (int64, error) { return 0, errors.New("late") },
		"another transaction": func(ctx context.Context, a *account, balance int64) (int64, error) {
			return balance, errOf(GetAccount(a, "other").Add(context.WithoutCancel(ctx), 1))
		},
	} {
		t.Run(name, func(t *testing.T) {
			deposit := Step(func(ctx context.Context, a *account) (int64, error) {
				balance, err := a.Add(ctx, 50)
				if err != nil {
					return 0, err
				}
				return rest(ctx, a, balance)
			})

			fromEverywhere(t, lossy, func(f *fixture) {
				payee := f.account()
				id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.Run(ctx, deposit)) })
				if unknown {
					err := errOf(payee.Run(txn.Retry(f.Context(), id), deposit))
					require.ErrorIs(f, err, txn.ErrReplyLost)
					_, again := txn.IDOf(err)
					require.False(f, again, "the outcome is known")
				}

				f.requireBalance(50, payee)
			})
		})
	}
}

// No silo has seen the method return, so only grainc can know.
func TestAMethodWithTwoTransactionsKeepsNoReply(t *testing.T) {
	fromEverywhere(t, lossy, func(f *fixture) {
		payee := f.account()
		id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.AddTwice(ctx, 50)) })
		if unknown {
			require.ErrorIs(f, errOf(payee.AddTwice(txn.Retry(f.Context(), id), 50)), txn.ErrReplyLost)
		}

		f.requireBalance(100, payee)
	})
}

// A method that runs out of time returns the id of its write, and not that of the call.
func TestARetryDoesNotRepeatAWriteThatWasInDoubt(t *testing.T) {
	inDoubt := map[string]bool{}
	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		writes := map[string]func(context.Context, *account) error{
			"a save": func(ctx context.Context, a *account) error {
				a.note.Value = strings.Repeat("large enough for a ledger entry of its own", 500)
				return whileSlow(ctx, f.cluster, a.note.Save)
			},
			"a second transaction": func(ctx context.Context, a *account) error {
				if _, err := a.Add(ctx, 1); err != nil {
					return err
				}
				return whileSlow(ctx, f.cluster, func(ctx context.Context) error { return errOf(a.Add(ctx, 1)) })
			},
		}
		claimSlot := Step(func(ctx context.Context, a *account) (int64, error) { return 0, a.note.Save(ctx) })

		for name, write := range writes {
			payee := f.account()
			require.NoError(f, errOf(payee.Run(f.Context(), claimSlot)))

			runs := 0
			step := Step(func(ctx context.Context, a *account) (int64, error) {
				runs++
				return 0, write(ctx, a)
			})
			err := errOf(payee.Run(f.Context(), step))
			if err == nil { // The grain's silo leads the ledger.
				continue
			}

			id, unknown := txn.IDOf(err)
			require.True(f, unknown, "%s: %v", name, err)
			inDoubt[name] = true
			time.Sleep(time.Second)

			require.ErrorIs(f, errOf(payee.Run(txn.Retry(f.Context(), id), step)), txn.ErrReplyLost, name)
			require.Equal(f, 1, runs, name)
		}
	})
	require.Len(t, inDoubt, 2)
}

// whileSlow calls write with a context that ends before another silo can answer.
func whileSlow(ctx context.Context, c *graintest.Cluster, write func(context.Context) error) error {
	defer c.Heal()
	for from := range 3 {
		c.Delay(from, (from+1)%3, 20*time.Millisecond)
		c.Delay(from, (from+2)%3, 20*time.Millisecond)
	}

	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	return write(ctx)
}

func TestARetryAppliesOnlyToItsCall(t *testing.T) {
	fromEverywhere(t, lossy, func(f *fixture) {
		payer, payee := f.account(), f.account()
		id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.Add(ctx, 50)) })
		if !unknown {
			return
		}

		retry := txn.Retry(f.Context(), id)
		pay := func(ctx context.Context) error { return errOf(payee.Add(ctx, 50)) }
		inGrain := Step(func(ctx context.Context, a *account) (int64, error) {
			return GetAccount(a, keyOf(payee)).Add(txn.Retry(ctx, id), 50)
		})
		for name, err := range map[string]error{
			"another grain":  errOf(payer.Add(retry, -50)),
			"another method": errOf(payee.AddTwice(retry, 50)),
			"a durable call": payee.AddLater(retry, 50),
			"a transaction":  txn.Atomic(retry, f.caller, pay),
			"a planned one":  txn.Planned(retry, f.caller, txn.Plan{payee}, pay),
			"a call in one":  txn.Atomic(f.Context(), f.caller, func(ctx context.Context) error { return pay(txn.Retry(ctx, id)) }),
			"a grain's call": errOf(payer.Run(f.Context(), inGrain)),
		} {
			require.ErrorIs(f, err, txn.ErrWrongRetry, name)
			_, again := txn.IDOf(err)
			require.False(f, again || errors.Is(err, txn.ErrAborted) || errors.Is(err, grains.ErrNotExecuted), "%s invites another attempt", name)
		}

		shown, err := payer.Show(retry, Step(func(context.Context, *account) (int64, error) { return 7, nil }))
		require.NoError(f, err)
		require.EqualValues(f, 7, shown, "a read-only method simply runs")

		require.NoError(f, pay(retry))
		require.NoError(f, pay(retry))
		require.ErrorIs(f, errOf(payee.Add(retry, 5)), txn.ErrWrongRetry, "other arguments")
		f.requireBalance(0, payer)
		f.requireBalance(50, payee)
	})
}

func TestARetryAfterTheOutcomeAbortedIsAborted(t *testing.T) {
	fromEverywhere(t, lossy, func(f *fixture) {
		payee := f.account()
		nothing := Step(func(context.Context, *account) (int64, error) { return 0, nil })
		id, unknown := f.lose(func(ctx context.Context) error { return errOf(payee.Run(ctx, nothing)) })
		if !unknown {
			return
		}

		outcome, err := txn.Outcome(f.Context(), f.caller, id)
		require.NoError(f, err)
		require.Equal(f, txn.Aborted, outcome)

		err = errOf(payee.Run(txn.Retry(f.Context(), id), nothing))
		require.ErrorIs(f, err, txn.ErrAborted)
		_, again := txn.IDOf(err)
		require.False(f, again)
	})
}

func TestAbortedMeansThatTheCallChangedNothing(t *testing.T) {
	abort := func(ctx context.Context, a *account) error {
		ended, cancel := context.WithCancel(ctx)
		defer cancel()

		return txn.Atomic(ended, a, func(context.Context) error {
			cancel()
			return nil
		})
	}

	addElsewhere := Step(func(ctx context.Context, a *account) (int64, error) { return GetAccount(a, "third").Add(ctx, 1) })
	first := []struct {
		name    string
		changes bool
		run     func(context.Context, *account) error
	}{
		{"a read", false, func(ctx context.Context, a *account) error { return errOf(a.Balance(ctx)) }},
		{"a call that reads", false, func(ctx context.Context, a *account) error { return errOf(GetAccount(a, "other").Balance(ctx)) }},
		{"a rollback", false, func(ctx context.Context, a *account) error {
			_ = abort(ctx, a)
			return nil
		}},
		{"a transaction", true, func(ctx context.Context, a *account) error { return errOf(a.Add(ctx, 1)) }},
		{"a call that commits", true, func(ctx context.Context, a *account) error { return errOf(GetAccount(a, "other").Add(ctx, 1)) }},
		{"a chain of calls", true, func(ctx context.Context, a *account) error {
			return errOf(GetAccount(a, "other").Run(ctx, addElsewhere))
		}},
		{"a parallel call", true, func(ctx context.Context, a *account) error {
			return grains.Parallel(ctx, func(ctx context.Context) error { return errOf(GetAccount(a, "other").Add(ctx, 1)) })
		}},
		{"a save", true, func(ctx context.Context, a *account) error { return a.note.Save(ctx) }},
		{"a variable's write", true, func(ctx context.Context, a *account) error { return Counts.At(a, "any").Add(ctx, 1) }},
		{"a durable call", true, func(ctx context.Context, a *account) error { return GetAccount(a, "other").AddLater(ctx, 1) }},
		{"a one-way call", true, func(ctx context.Context, a *account) error { return GetAccount(a, "other").Poke(ctx) }},
		{"an event", true, func(ctx context.Context, a *account) error { return Receipts.At(a, "any").Publish(ctx, 1) }},
		{"a file", true, func(ctx context.Context, a *account) error {
			return errOf(Invoices.At(a, "any").Put(ctx, strings.NewReader("paid"), files.Options{}))
		}},
		{"a file's deletion", true, func(ctx context.Context, a *account) error { return Invoices.At(a, "any").Delete(ctx) }},
	}

	fromEverywhere(t, graintest.Config{}, func(f *fixture) {
		for _, before := range first {
			step := Step(func(ctx context.Context, a *account) (int64, error) {
				assert.NoError(f, before.run(ctx, a), before.name)
				return 0, abort(ctx, a)
			})

			err := errOf(f.account().Run(f.Context(), step))
			require.ErrorIs(f, err, context.Canceled, before.name)
			require.Equal(f, !before.changes, errors.Is(err, txn.ErrAborted), "after %s: %v", before.name, err)
			require.ErrorIs(f, errOf(f.account().Repeat(f.Context(), step)), txn.ErrAborted, "%s, in an idempotent method", before.name)
		}
	})
}

package core

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/bank"
	"github.com/martinelli-go/martinelli/integration/internal/shop"
	"github.com/martinelli-go/martinelli/txn"
)

type testAtNode = func(*testing.T, *graintest.Cluster, grains.Caller)

// everywhere runs a test in simulated time, once for each kind of node that can begin a transaction.
func everywhere(t *testing.T, test testAtNode) { atEachNode(t, 0, test) }

// withAnyLedgers is everywhere, with one ledger and with two.
func withAnyLedgers(t *testing.T, test testAtNode) {
	t.Run("several ledgers", func(t *testing.T) { atEachNode(t, 2, test) })
	everywhere(t, test)
}

func atEachNode(t *testing.T, ledgers int, test testAtNode) {
	t.Parallel()
	for _, where := range []string{"client", "silo", "device"} {
		t.Run(where, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: ledgers, Grains: bank.Grains(), FixedPlacement: true})
				var at grains.Caller = c
				switch where {
				case "silo":
					at = c.Silo(1)
				case "device":
					var err error
					at, err = c.Device("alice").Online(t.Context())
					require.NoError(t, err)
				}

				test(t, c, at)
			})
		})
	}
}

// While transactions move a unit between two counters without a pause, a plain reader sees sums that never existed.
func TestReadAtomicShowsAllOrNoneOfABlock(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, c *graintest.Cluster, at grains.Caller) {
		ctx := t.Context()
		var stop atomic.Bool
		var moved atomic.Int64
		var wg sync.WaitGroup
		wg.Go(func() {
			for ; !stop.Load(); time.Sleep(7 * time.Millisecond) {
				assert.NoError(t, txn.Atomic(ctx, c, func(ctx context.Context) error {
					return errors.Join(bank.Sent.At(c, "a").Add(ctx, 1), bank.Sent.At(c, "b").Add(ctx, -1))
				}))
				moved.Add(1)
			}
		})
		defer wg.Wait()
		defer stop.Store(true)

		runs := 0
		both := func(ctx context.Context) (values [2]int64, err error) {
			runs++
			values[0], err = bank.Sent.At(at, "a").Value(ctx)
			if err == nil {
				time.Sleep(50 * time.Millisecond) // simulated
				values[1], err = bank.Sent.At(at, "b").Value(ctx)
			}

			return values, err
		}

		time.Sleep(3 * time.Second) // simulated: all ledgers have leaders
		plain, err := both(ctx)
		require.NoError(t, err)
		require.NotZero(t, plain[0]+plain[1])

		for range 3 {
			before := moved.Load()
			runs = 0
			values, err := txn.ReadAtomic(ctx, at, both)
			require.NoError(t, err)
			require.Zero(t, values[0]+values[1])
			require.GreaterOrEqual(t, values[0], before)
			require.LessOrEqual(t, runs, 3)
		}
	})
}

func TestReadAtomicShowsVariablesAndStatesTogether(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, c *graintest.Cluster, at grains.Caller) {
		ctx := t.Context()
		_, err := bank.GetAccount(c, "a").Deposit(ctx, 10)
		require.NoError(t, err)

		first := true
		sum, err := txn.ReadAtomic(ctx, at, func(in context.Context) (int64, error) {
			balance, err := bank.GetAccount(at, "a").Balance(in)
			if err == nil && first { // the reader has not locked the account
				first = false
				began := time.Now()
				_, err = bank.GetAccount(c, "a").Transfer(ctx, "b", 1, "note")
				assert.Less(t, time.Since(began), 100*time.Millisecond)
				time.Sleep(time.Second) // simulated
			}

			sent, unread := bank.Sent.At(at, "a").Value(in)
			return balance + sent, errors.Join(err, unread)
		})
		require.NoError(t, err)
		require.EqualValues(t, 10, sum)

		_, err = txn.ReadAtomic(ctx, at, func(ctx context.Context) (int64, error) { return bank.GetAccount(at, "a").Deposit(ctx, 1) })
		require.ErrorIs(t, err, txn.ErrReadOnly)
		_, err = txn.ReadAtomic(ctx, at, func(ctx context.Context) (int, error) { return 0, bank.Sent.At(at, "a").Add(ctx, 1) })
		require.ErrorIs(t, err, txn.ErrReadOnly)

		_, err = bank.Sent.At(at, "a").Value(txn.Validate(ctx))
		require.ErrorIs(t, err, txn.ErrNoBlock)
	})
}

// Eight concurrent transactions take one of three seats each, if one is free.
func TestValidateKeepsARuleOverAVariable(t *testing.T) {
	withAnyLedgers(t, func(t *testing.T, _ *graintest.Cluster, at grains.Caller) {
		errFull := errors.New("full")
		seated := func(show bank.AccountID, count func(context.Context, bank.AccountID) (int, error)) int64 {
			var taken atomic.Int64
			var wg sync.WaitGroup
			for guest := range 8 {
				wg.Go(func() {
					err := txn.Atomic(t.Context(), at, func(ctx context.Context) error {
						if n, err := count(ctx, show); err != nil || n >= 3 {
							return errors.Join(err, errFull)
						}
						time.Sleep(10 * time.Millisecond) // simulated
						return bank.Journal.At(at, show).Add(ctx, fmt.Sprint(guest))
					})
					if err == nil {
						taken.Add(1)
					} else {
						assert.EqualError(t, err, "full")
					}
				})
			}

			wg.Wait()
			return taken.Load()
		}
		require.EqualValues(t, 8, seated("plain", func(ctx context.Context, show bank.AccountID) (int, error) {
			return bank.Journal.At(at, show).Len(ctx)
		}))
		require.EqualValues(t, 3, seated("validated", func(ctx context.Context, show bank.AccountID) (int, error) {
			return bank.Journal.At(at, show).Len(txn.Validate(ctx))
		}))

		for show := range 8 { // on the caller's silo, and on others
			require.EqualValues(t, 3, seated(bank.AccountID(fmt.Sprint(show)), func(ctx context.Context, show bank.AccountID) (int, error) {
				return bank.GetAccount(at, show).Notes(txn.Validate(ctx))
			}))
		}
	})
}

// metricSum adds up the metrics of three silos whose names and labels match a pattern.
func metricSum(t *testing.T, c *graintest.Cluster, pattern string) (sum float64) {
	for i := range 3 {
		w := httptest.NewRecorder()
		c.Silo(i).Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
		all := regexp.MustCompile(`(?m)^`+pattern+`.* (\S+)$`).FindAllStringSubmatch(w.Body.String(), -1)
		require.NotEmpty(t, all, pattern)

		for _, found := range all {
			n, err := strconv.ParseFloat(found[1], 64)
			require.NoError(t, err)
			sum += n
		}
	}

	return sum
}

func TestABlockThatOnlyReadsHasNoEntry(t *testing.T) {
	everywhere(t, func(t *testing.T, c *graintest.Cluster, at grains.Caller) {
		ctx := t.Context()
		a := bank.GetAccount(at, "a")
		b := bank.GetAccount(at, "b")
		_, err := a.Deposit(ctx, 10)
		require.NoError(t, err)

		read := func() {
			balance, err := a.Balance(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 10, balance)

			require.NoError(t, txn.Atomic(ctx, at, func(ctx context.Context) error {
				_, err := a.Balance(ctx)
				_, other := b.Balance(ctx)
				return errors.Join(err, other)
			}))
		}

		read() // silos take numbers for their ids
		position := func() float64 {
			time.Sleep(2 * time.Second) // simulated: all silos have applied everything
			return metricSum(t, c, `martinelli_log_position.*log="ledger"`)
		}

		before := position()
		for range 10 {
			read()
		}

		require.Equal(t, before, position())
	})
}

// A writer moves money between two accounts in the middle of each try. It would wait for ever for a reader's lock.
func TestAReaderOfBusyStatesHasNoEntry(t *testing.T) {
	everywhere(t, func(t *testing.T, c *graintest.Cluster, at grains.Caller) { readBusyStates(t, c, at, true) })
	t.Run("several ledgers", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := graintest.StartWith(t, graintest.Config{Silos: 3, Ledgers: 2, Grains: bank.Grains(), FixedPlacement: true})
			readBusyStates(t, c, c, false)
		})
	})
}

func readBusyStates(t *testing.T, c *graintest.Cluster, at grains.Caller, oneLedger bool) {
	ctx := t.Context()
	accounts := []bank.AccountID{"a", "b", "c", "d", "e", "f"}
	_, err := bank.GetAccount(c, "a").Deposit(ctx, 100)
	require.NoError(t, err)
	move := func() error {
		_, err := bank.GetAccount(c, "a").Transfer(ctx, "b", 1, "note")
		return err
	}

	// sum adds up all accounts, or the first and what a variable says that it has sent.
	sum := func(sent bank.AccountID, accounts ...bank.AccountID) (runs int) {
		total, err := txn.ReadAtomic(ctx, at, func(in context.Context) (total int64, err error) {
			runs++
			for i, account := range accounts {
				balance, err := bank.GetAccount(at, account).Balance(in)
				if i == 0 && err == nil {
					err = move()
				}

				total += balance
				if err != nil {
					return 0, err
				}
			}

			if sent == "" {
				return total, nil
			}

			time.Sleep(time.Second) // simulated: the replicas have the move
			n, err := bank.Sent.At(at, sent).Value(in)
			return total + n, err
		})
		require.NoError(t, err)
		require.EqualValues(t, 100, total)

		return runs
	}

	position := func() float64 {
		time.Sleep(2 * time.Second) // simulated: all silos have applied everything
		return metricSum(t, c, `martinelli_log_position.*log="ledger"`)
	}

	if oneLedger {
		require.Equal(t, 4, sum("a", "a"), "the third run copies the busy variable, and the fourth reads it at the cut")
	}

	sum("", accounts...) // nodes take numbers for their ids
	moves := 0
	move = func() error { // without variables, for which silos log entries of their own
		moves++
		return txn.Atomic(ctx, c, func(ctx context.Context) error {
			_, err := bank.GetAccount(c, "a").Deposit(ctx, -1)
			_, other := bank.GetAccount(c, "b").Deposit(ctx, 1)
			return errors.Join(err, other)
		})
	}
	require.NoError(t, move())

	before := position()
	require.NoError(t, move())
	each := position() - before
	before = before + each
	moves = 0
	require.Equal(t, 2, sum("", accounts...))
	require.Equal(t, 2, sum("quiet", accounts...))
	require.Equal(t, each*float64(moves), position()-before, "all entries are those of moves")
}

// A state that was written by patches is whole in the ledger, where the next silo loads it.
func TestALargeStateSurvivesItsSilo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: shop.Grains(), FixedPlacement: true})
		ctx := t.Context()
		list := shop.GetList(c, 1)
		errUndo := errors.New("undo")
		for silo := range 3 {
			for i := range 40 {
				err := txn.Atomic(ctx, c, func(ctx context.Context) error {
					if err := errors.Join(list.Append(ctx, -1), list.Append(ctx, int64(i)<<50)); err != nil || i%4 > 0 {
						return err
					}
					return errUndo
				})
				require.True(t, err == nil || errors.Is(err, errUndo), err)
			}

			require.NoError(t, c.Stop(ctx, silo))
			c.Restart(silo)
			c.Settle()
			length, err := list.Read(ctx)
			require.NoError(t, err)
			require.EqualValues(t, 60*(silo+1), length)
		}
	})
}

func TestALargeStateTravelsByDifference(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: shop.Grains(), FixedPlacement: true})
		list := func(silo int) shop.List { return shop.GetList(c.Silo(silo), 1) }
		require.NoError(t, txn.Atomic(t.Context(), c.Silo(0), func(ctx context.Context) (err error) {
			for i := 0; i < 500 && err == nil; i++ {
				err = list(0).Append(ctx, int64(i+1)<<50)
			}
			return err
		}))

		before := metricSum(t, c, "martinelli_received_bytes_total")
		for silo := range 3 { // two of them do not have the list
			require.NoError(t, txn.Atomic(t.Context(), c.Silo(silo), func(ctx context.Context) error { return list(silo).Append(ctx, 1) }))
		}

		require.Less(t, metricSum(t, c, "martinelli_received_bytes_total")-before, 4000.0, "less than the list, once")
	})
}

// The first try fails, because the account changes between its two reads. The second reads a cut.
func TestAReaderThatComesBackDoesNotStarve(t *testing.T) {
	everywhere(t, func(t *testing.T, c *graintest.Cluster, at grains.Caller) {
		_, err := bank.GetAccount(c, "a").Deposit(t.Context(), 1) // a first call may wait until the silo has heard of its client
		require.NoError(t, err)
		var stop atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			for ; !stop.Load(); time.Sleep(7 * time.Millisecond) {
				_, err := bank.GetAccount(c, "a").Deposit(t.Context(), 1)
				assert.NoError(t, err)
			}
		})
		defer wg.Wait()
		defer stop.Store(true)

		runs := 0
		difference, err := txn.ReadAtomic(t.Context(), at, func(ctx context.Context) (int64, error) {
			runs++
			first, err := bank.GetAccount(at, "a").Balance(ctx)
			time.Sleep(50 * time.Millisecond) // simulated
			second, again := bank.GetAccount(at, "a").Balance(ctx)
			return second - first, errors.Join(err, again)
		})
		require.NoError(t, err)
		require.Zero(t, difference)
		require.Equal(t, 2, runs)
	})
}

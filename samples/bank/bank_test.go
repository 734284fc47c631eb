package bank_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/bank"
	"github.com/martinelli-go/martinelli/txn"
)

var seeds = flag.Int("seeds", 10, "how many fault schedules TestMoneyStays tries")

// However many pay each other, and whatever happens to the silos, no money appears or disappears.
func TestMoneyStays(t *testing.T) {
	t.Parallel()

	const accounts, each = 10, 100_00
	name := func(i int) string { return fmt.Sprint("account-", i) }
	pay := func(ctx context.Context, c *graintest.Cluster, r *rand.Rand) {
		for range 30 {
			err := bank.GetAccount(c, name(r.IntN(accounts))).Pay(ctx, name(r.IntN(accounts)), bank.Cents(1+r.Int64N(each)))
			_, unknown := txn.IDOf(err)
			switch {
			case err == nil, errors.Is(err, bank.ErrBalance), errors.Is(err, bank.ErrSelf), errors.Is(err, txn.ErrAborted),
				errors.Is(err, grains.ErrNotExecuted), errors.Is(err, grains.ErrUnknown), unknown:
			default:
				t.Errorf("an error of no known type: %v", err)
			}

			time.Sleep(200 * time.Millisecond) // simulated: faults need time to happen
		}
	}

	program := func(ctx context.Context, c *graintest.Cluster, r *rand.Rand) {
		open := func(ctx context.Context) error { // may be repeated
			for i := range accounts {
				s, err := bank.GetAccount(c, name(i)).Statement(ctx)
				if err == nil && len(s.Last) == 0 {
					err = bank.GetAccount(c, name(i)).Deposit(ctx, each)
				}

				if err != nil {
					return err
				}
			}

			return nil
		}

		for txn.Atomic(ctx, c, open) != nil && ctx.Err() == nil {
			time.Sleep(time.Second)
		}

		var payers sync.WaitGroup
		for range 4 {
			r := rand.New(rand.NewPCG(r.Uint64(), 0))
			payers.Go(func() { pay(ctx, c, r) })
		}

		payers.Wait()
	}

	invariant := func(ctx context.Context, c *graintest.Cluster) error {
		sum, err := txn.AtomicValue(ctx, c, func(ctx context.Context) (sum bank.Cents, _ error) {
			for i := range accounts {
				s, err := bank.GetAccount(c, name(i)).Statement(ctx)
				if err != nil {
					return 0, err
				}

				sum += s.Balance
				if s.Balance < 0 {
					return 0, fmt.Errorf("%s is overdrawn", name(i))
				}
			}

			return sum, nil
		})
		if err == nil && sum != accounts*each {
			err = fmt.Errorf("the bank has %d cents instead of %d", sum, accounts*each)
		}

		return err
	}

	graintest.Explore(t, graintest.Config{Silos: 3, Grains: bank.Grains()}, *seeds, graintest.AllFaults, program, invariant)
}

func TestAStandingOrderPaysEachTickOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, bank.Grains())
		ctx := t.Context()
		ada := bank.GetAccount(c, "ada")
		rent := bank.GetStandingOrder(c, "rent")
		require.NoError(t, ada.Rename(ctx, "Ada Lovelace"))
		require.NoError(t, ada.Deposit(ctx, 100_00))
		require.NoError(t, rent.Set(ctx, bank.Order{From: "ada", To: "bob", Amount: 30_00}))
		require.NoError(t, bank.SetStandingOrderPay(ctx, rent, grains.Each(10*time.Second)))

		time.Sleep(12 * time.Second)
		require.NoError(t, rent.Pay(ctx, grains.Tick{Due: time.Now().Add(-10 * time.Second)}), "a tick that was paid")
		c.Kill(1)
		time.Sleep(50 * time.Second) // the money is enough for three
		s, err := ada.Statement(ctx)
		require.NoError(t, err)
		require.Equal(t, "Ada Lovelace", s.Owner)
		require.EqualValues(t, 10_00, s.Balance)
	})
}

func TestWhatTheBankRefuses(t *testing.T) {
	t.Parallel()

	c := graintest.Start(t, 1, bank.Grains())
	ada := bank.GetAccount(c, "ada")
	for _, amount := range []bank.Cents{0, -1, 1 << 62} {
		require.ErrorIs(t, ada.Deposit(t.Context(), amount), bank.ErrAmount)
		require.ErrorIs(t, ada.Pay(t.Context(), "bob", amount), bank.ErrAmount)
		require.ErrorIs(t, bank.GetStandingOrder(c, "x").Set(t.Context(), bank.Order{From: "ada", To: "bob", Amount: amount}), bank.ErrAmount)
	}

	for _, name := range []string{"", "two\nlines", strings.Repeat("x", 101)} {
		require.ErrorIs(t, ada.Rename(t.Context(), name), bank.ErrName)
		require.ErrorIs(t, ada.Pay(t.Context(), name, 1), bank.ErrName)
	}

	require.ErrorIs(t, ada.Pay(t.Context(), "ada", 1), bank.ErrSelf)
	require.ErrorIs(t, ada.Pay(t.Context(), "bob", 1), bank.ErrBalance)
}

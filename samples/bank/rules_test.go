package bank_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/samples/bank"
)

func TestWhatCustomersMay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: bank.Grains(), Rules: bank.Rules()})
		ctx := t.Context()
		as := func(principal string) grains.Caller {
			online, err := c.Device(principal).Online(ctx)
			require.NoError(t, err)
			return online
		}

		ada, bob := as("ada"), as("bob")
		require.NoError(t, bank.GetAccount(c, "ada").Deposit(ctx, 100))
		require.NoError(t, bank.GetAccount(ada, "ada").Pay(ctx, "bob", 10))
		rent := bank.GetStandingOrder(ada, "ada/rent")
		order := bank.Order{From: "ada", To: "bob", Amount: 5}
		require.NoError(t, rent.Set(ctx, order))
		require.NoError(t, bank.SetStandingOrderPay(ctx, rent, grains.Each(10*time.Second)))

		time.Sleep(15 * time.Second)
		require.NoError(t, bank.ClearStandingOrderPay(ctx, rent))

		for what, err := range map[string]error{
			"a deposit":                      bank.GetAccount(bob, "bob").Deposit(ctx, 1),
			"a deposit in the teller's name": bank.GetAccount(as(bank.Teller), "bob").Deposit(ctx, 1),
			"a deposit without a name":       bank.GetAccount(as(""), "bob").Deposit(ctx, 1),
			"half a payment":                 bank.GetAccount(bob, "bob").Receive(ctx, "ada", 1),
			"another's payment":              bank.GetAccount(bob, "ada").Pay(ctx, "bob", 1),
			"an order on another's account":  bank.GetStandingOrder(bob, "bob/rent").Set(ctx, order),
			"another's order":                bank.GetStandingOrder(bob, "ada/rent").Pay(ctx, grains.Tick{Due: time.Now()}),
		} {
			require.ErrorIs(t, err, grains.ErrDenied, what)
		}

		require.ErrorIs(t, bank.GetAccount(c, "bob").Receive(ctx, "ada", 1), bank.ErrNoPayer, "not even a teller")
		s, err := bank.GetAccount(bob, "bob").Statement(ctx)
		require.NoError(t, err)
		require.EqualValues(t, 15, s.Balance)
	})
}

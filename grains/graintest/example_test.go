package graintest_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// t stands for the parameter of your test.
var t *testing.T

// This is the body of a test: a deposit survives the death of each silo in turn. Time is simulated, so the test does not
// wait for leases to run out.
func Example() {
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, bank.Grains())
		alice := bank.GetAccount(c, "alice")
		_, err := alice.Deposit(t.Context(), 100)
		require.NoError(t, err)

		for i := range 3 {
			c.Kill(i)
			c.Settle()
			balance, err := alice.Balance(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 100, balance)
			c.Restart(i)
		}
	})
}

// Go gives an example no *testing.T, so this test runs it.
func TestExample(test *testing.T) {
	t = test
	Example()
}

package atomicity

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// fixture is a cluster of three silos, as one of its callers sees it.
type fixture struct {
	*testing.T
	cluster *graintest.Cluster
	caller  grains.Caller
}

// fromEverywhere runs a test from each silo, from a client and from a device. So each grain is local for one caller, and remote for
// the others. All rounds share the cluster, and have their own accounts.
func fromEverywhere(t *testing.T, config graintest.Config, test func(f *fixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		config.Silos = 3
		config.Grains = Grains()
		c := graintest.StartWith(t, config)
		session, err := c.Device("ada").Online(t.Context())
		require.NoError(t, err)

		callers := []grains.Caller{c.Silo(0), c.Silo(1), c.Silo(2), c, session}
		names := []string{"silo 0", "silo 1", "silo 2", "a client", "a device"}
		time.Sleep(time.Second)

		for i, caller := range callers {
			for round := range 3 {
				t.Logf("from %s, round %d", names[i], round)
				test(&fixture{T: t, cluster: c, caller: caller})
			}
		}
	})
}

var lastKey atomic.Int64

// account returns a new account.
func (f *fixture) account() Account { return GetAccount(f.caller, fmt.Sprint(lastKey.Add(1))) }

func keyOf(a Account) string { return a.GrainID().Key() }

// requireBalance waits for background work, and then checks a balance.
func (f *fixture) requireBalance(want int64, a Account) {
	f.Helper()
	time.Sleep(3 * time.Second)
	got, err := a.Balance(f.Context())
	require.NoError(f, err)
	require.Equal(f, want, got)
}

func (f *fixture) within(limit time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(f.Context(), limit)
	f.Cleanup(cancel)
	return ctx
}

func errOf[T any](_ T, err error) error { return err }

// addSlowly is a step that adds to the balance after a second, even if its context ends meanwhile.
func addSlowly(amount int64) int {
	return Step(func(ctx context.Context, a *account) (int64, error) {
		time.Sleep(time.Second)
		return a.Add(context.WithoutCancel(ctx), amount)
	})
}

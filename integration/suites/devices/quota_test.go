package devices

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
	allow "github.com/martinelli-go/martinelli/grains/rules"
)

// withQuota runs a test in which bob has a quota, which the test may change for his next session.
func withQuota(t *testing.T, silos int, q silo.Quota, test func(*testing.T, *graintest.Cluster, *silo.Quota)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(t, graintest.StartWith(t, graintest.Config{Silos: silos, Grains: Grains(), QuotaOf: func(principal string) silo.Quota {
			if principal == "bob" {
				return q
			}
			return silo.Quota{}
		}}), &q)
	})
}

func click(t *testing.T, d *graintest.Device, key string) {
	require.NoError(t, Clicks.At(d, key).Add(t.Context(), 1))
	time.Sleep(2 * time.Second)
}

func requireClicks(t *testing.T, c *graintest.Cluster, key string, want int) {
	t.Helper()
	time.Sleep(time.Second)
	n, err := Clicks.At(c, key).Value(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, want, n)
}

func TestADeviceOverTheQuotaKeepsItsChanges(t *testing.T) {
	withQuota(t, 3, silo.Quota{Devices: 2}, func(t *testing.T, c *graintest.Cluster, q *silo.Quota) {
		first, second, third := c.Device("bob"), c.Device("bob"), c.Device("bob") // each at another silo
		for _, d := range []*graintest.Device{first, second, third, third, first, c.Device("ada")} {
			click(t, d, "all")
		}
		requireClicks(t, c, "all", 4)
		status := third.Status()
		require.Contains(t, status.Waits, "quota (Devices)")
		require.Equal(t, [2]int{2, 0}, [2]int{status.Pending, status.Refused})

		q.Devices = 3
		third.Restart()
		require.NoError(t, third.Flush(t.Context()))
		requireClicks(t, c, "all", 6)
	})
}

func TestVariablesWithReceiptsGoOnWhenTheQuotaIsFull(t *testing.T) {
	withQuota(t, 1, silo.Quota{Stored: 1000}, func(t *testing.T, c *graintest.Cluster, _ *silo.Quota) {
		bob := c.Device("bob")
		for _, key := range []string{"a", "b", "c", "d", "e", "a"} {
			click(t, bob, key)
		}

		require.Contains(t, bob.Status().Waits, "quota (Stored)")
		require.Equal(t, 2, bob.Status().Pending)
		requireClicks(t, c, "a", 2)
	})
}

// The ledger keeps the receipts of eight starts, and those fill the quota.
func TestADeviceAtItsQuotaFreesItsOldReceipts(t *testing.T) {
	withQuota(t, 1, silo.Quota{Stored: 2000}, func(t *testing.T, c *graintest.Cluster, _ *silo.Quota) {
		bob := c.Device("bob")
		for range 12 {
			bob.Restart()
			require.NoError(t, bob.Flush(t.Context())) // the power cut has taken the last answer
			click(t, bob, "a")
		}

		requireClicks(t, c, "a", 12)
		click(t, bob, "b")
		require.Contains(t, bob.Status().Waits, "quota (Stored)")
	})
}

func TestChangesWaitForTheirBytes(t *testing.T) {
	const day = 10 * 24 * 3600 // ten bytes a second
	withQuota(t, 1, silo.Quota{Written: day}, func(t *testing.T, c *graintest.Cluster, _ *silo.Quota) {
		bob := c.Device("bob")
		ctx := t.Context()
		require.NoError(t, Title.At(bob, "bob").Set(ctx, strings.Repeat("x", day)))
		require.NoError(t, bob.Flush(ctx))
		began := time.Now()

		for range 3 {
			click(t, bob, "bob")
		}

		require.Contains(t, bob.Status().Waits, "quota (Written)")
		require.NoError(t, bob.Flush(ctx))
		require.Greater(t, time.Since(began), 15*time.Second)

		requireClicks(t, c, "bob", 3)
	})
}

// The rule would refuse the click for good, if it took the title that waits for missing.
func TestAChangeWaitsForOneThatIsOverTheQuota(t *testing.T) {
	t.Parallel()

	const day = 10 * 24 * 3600 // ten bytes a second
	hasTitle := func(ctx context.Context, r allow.Request[string]) (bool, error) {
		title, _, err := Title.At(r, r.Key).Value(ctx)
		return title != "", err
	}

	synctest.Test(t, func(t *testing.T) {
		c := graintest.StartWith(t, graintest.Config{
			Grains: Grains(), Quota: silo.Quota{Written: day},
			Rules: []allow.Rule{allow.Write(Clicks, hasTitle), allow.Read(Clicks, allow.Anybody), allow.Others(allow.Anybody)},
		})

		bob := c.Device("bob")
		ctx := t.Context()
		require.NoError(t, Title.At(bob, "other").Set(ctx, strings.Repeat("x", day)))
		require.NoError(t, bob.Flush(ctx))
		require.NoError(t, Title.At(bob, "bob").Set(ctx, strings.Repeat("x", 500)))
		click(t, bob, "bob")
		soon, cancel := context.WithTimeout(ctx, 3*time.Minute)
		defer cancel()

		require.NoError(t, bob.Flush(soon))
		requireClicks(t, c, "bob", 1)
	})
}

func TestHeldVariablesOfAPrincipalAreBounded(t *testing.T) {
	withQuota(t, 1, silo.Quota{Held: 1}, func(t *testing.T, c *graintest.Cluster, _ *silo.Quota) {
		first := c.Device("bob")
		second := c.Device("bob")
		ctx := t.Context()
		require.NoError(t, first.Hold(ctx, Notes.At(first, "a")))
		soon, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()

		require.Error(t, second.Hold(soon, Notes.At(second, "b")))
		require.Contains(t, second.Status().Waits, "quota (Held)")
		first.Disconnect()
		time.Sleep(5 * time.Second)
		require.NoError(t, second.Hold(ctx, Notes.At(second, "b")))
	})
}

func TestViewsOfAPrincipalAreBounded(t *testing.T) {
	withQuota(t, 1, silo.Quota{Readers: 1}, func(t *testing.T, c *graintest.Cluster, _ *silo.Quota) {
		first := c.Device("bob")
		second := c.Device("bob")
		ctx := t.Context()
		require.NoError(t, first.Hold(ctx, dataflow.On(first, Popular)))
		soon, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()

		require.Error(t, second.Hold(soon, dataflow.On(second, Popular)))
		first.Disconnect()
		require.NoError(t, second.Hold(ctx, dataflow.On(second, Popular)))
	})
}

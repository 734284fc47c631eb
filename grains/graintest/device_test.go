package graintest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// withDevice runs a test in simulated time, with three silos and a device of alice.
func withDevice(t *testing.T, test func(*testing.T, *graintest.Cluster, *graintest.Device)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, bank.Grains())
		test(t, c, c.Device("alice"))
	})
}

func requireSent(t *testing.T, at variable.Place, want int) {
	t.Helper()
	time.Sleep(time.Second) // simulated: changes spread
	n, err := bank.Sent.At(at, "alice").Value(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, want, n)
}

func TestADeviceKeepsItsChangesOverACrash(t *testing.T) {
	withDevice(t, func(t *testing.T, c *graintest.Cluster, d *graintest.Device) {
		require.True(t, d.Status().Online())
		requireSent(t, d, 0)
		d.Disconnect()
		_, err := d.Online(t.Context())
		require.ErrorIs(t, err, edge.ErrOffline)

		old := bank.Sent.At(d, "alice")
		require.NoError(t, old.Add(t.Context(), 5))
		d.Restart()
		require.ErrorIs(t, old.Add(t.Context(), 1), edge.ErrClosed)

		requireSent(t, d, 5)
		requireSent(t, c, 0)
		d.Connect()
		require.True(t, d.Status().Online())

		requireSent(t, c, 5)
	})
}

func TestADeviceKeepsWhatItHoldsOverACrash(t *testing.T) {
	withDevice(t, func(t *testing.T, c *graintest.Cluster, d *graintest.Device) {
		require.NoError(t, bank.Sent.At(c, "alice").Add(variable.WithLevel(t.Context(), variable.All), 5))
		require.NoError(t, d.Hold(t.Context(), bank.Sent.At(d, "alice")))
		d.Disconnect()
		d.Restart()
		requireSent(t, d, 5)
	})
}

func TestADeviceCatchesUp(t *testing.T) {
	withDevice(t, func(t *testing.T, c *graintest.Cluster, d *graintest.Device) {
		requireSent(t, d, 0)
		for round := range 20 {
			d.Disconnect()
			require.ErrorIs(t, d.CatchUp(t.Context()), edge.ErrOffline)
			require.NoError(t, bank.Sent.At(c, "alice").Add(t.Context(), 1))
			requireSent(t, d, round)
			d.Connect()
			require.NoError(t, d.CatchUp(t.Context()))

			n, err := bank.Sent.At(d, "alice").Value(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, round+1, n)
		}
	})
}

func TestACrashLosesWhatIsNotDurable(t *testing.T) {
	withDevice(t, func(t *testing.T, _ *graintest.Cluster, d *graintest.Device) {
		requireSent(t, d, 0) // a node does not sync its disk for a copy
		d.Disconnect()
		d.Restart()
		_, err := bank.Sent.At(d, "alice").Value(t.Context())
		require.ErrorIs(t, err, edge.ErrNotHeld)
	})
}

func TestAChangeWhoseAnswerIsLostCountsOnce(t *testing.T) {
	withDevice(t, func(t *testing.T, c *graintest.Cluster, d *graintest.Device) {
		for i, meanwhile := range []func(){func() {}, d.Restart, func() { time.Sleep(15 * time.Second) }} {
			d.LoseAnswers()
			require.NoError(t, bank.Sent.At(d, "alice").Add(t.Context(), 1))
			requireSent(t, c, i+1)
			meanwhile()
			require.Equal(t, 1, d.Status().Pending)

			d.Connect()
			require.True(t, d.Status().Online())
			require.NoError(t, d.Flush(t.Context()))
			requireSent(t, c, i+1)
		}
	})
}

func TestADeviceGoesToASiloThatIsUp(t *testing.T) {
	withDevice(t, func(t *testing.T, c *graintest.Cluster, d *graintest.Device) {
		for i := range 3 {
			if i == 1 {
				require.NoError(t, c.Stop(t.Context(), i))
			} else {
				c.Kill(i)
			}

			require.NoError(t, bank.Sent.At(d, "alice").Add(t.Context(), 1))
			require.NoError(t, d.Flush(t.Context()))
			c.Restart(i)
			c.Settle()
		}

		for i := range 3 {
			requireSent(t, c.Silo(i), 3)
		}
	})
}

func TestSilosKnowWhoseADeviceIs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		own := func(principal string, id grains.ID) error {
			if principal != id.Key() {
				return errors.New("not yours")
			}
			return nil
		}

		c := graintest.StartWith(t, graintest.Config{
			Grains:        bank.Grains(),
			Authorize:     func(_ context.Context, call grains.Call) error { return own(call.Principal, call.Variable) },
			AuthorizeRead: func(_ context.Context, r grains.Reading) error { return own(r.Principal, r.Variable) },
		})

		alice := c.Device("alice")
		bob := c.DeviceWith("bob", edge.Config{Grains: bank.Shared()})
		for _, d := range []*graintest.Device{alice, bob} {
			require.NoError(t, bank.Sent.At(d, "alice").Add(t.Context(), 1))
			require.NoError(t, d.Flush(t.Context()))
		}

		requireSent(t, alice, 1)
		require.Len(t, bob.Refused(), 1)
		require.ErrorIs(t, bob.Refused()[0], grains.ErrDenied)
		require.ErrorIs(t, bob.Hold(t.Context(), bank.Sent.At(bob, "alice")), grains.ErrDenied)
	})
}

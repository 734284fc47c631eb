package devices

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// withoutClicks is a build that does not declare Clicks.
func withoutClicks(build []grains.Kind) []grains.Kind {
	return slices.DeleteFunc(build, func(k grains.Kind) bool { return k.Name() == Clicks.Name })
}

func simulated(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, test)
}

func flush(t *testing.T, d *graintest.Device) error {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
	defer cancel()
	return d.Flush(ctx)
}

func requireDropped(t *testing.T, n *edge.Node, changes int) {
	t.Helper()
	require.Len(t, n.Refused(), changes)

	for _, r := range n.Refused() {
		require.ErrorIs(t, r, edge.ErrRefused)
		require.ErrorIs(t, r, edge.ErrDropped)
		require.NotErrorIs(t, r, grains.ErrDenied)
	}
}

func TestChangesOfANewVariableWaitForTheLastSilo(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, withoutClicks(Grains()))
		ctx := t.Context()
		d := c.DeviceWith("ada", edge.Config{Grains: Shared()})
		require.ErrorIs(t, d.Hold(ctx, Clicks.At(d, "ada"), Title.At(d, "ada")), edge.ErrNotHeld)

		for range 600 { // more than fit in one push
			require.NoError(t, Clicks.At(d, "ada").Add(ctx, 1))
		}

		for i := range 3 {
			d.Connect()
			require.NoError(t, Title.At(d, "ada").Set(ctx, "not held up"))
			require.ErrorContains(t, flush(t, d), "clicks")
			require.Equal(t, 600, d.Status().Pending)
			require.Contains(t, d.Status().Waits, "clicks")

			if err := d.CatchUp(ctx); err != nil {
				require.ErrorIs(t, err, grains.ErrNoSuchKind)
			}

			c.Upgrade(i, Grains())
		}

		d.Connect()
		require.NoError(t, flush(t, d))
		require.Empty(t, d.Refused())
		require.Empty(t, d.Status().Waits)

		time.Sleep(time.Second)
		require.EqualValues(t, 600, must(Clicks.At(c.Silo(1), "ada").Value(variable.WithLevel(ctx, variable.All))))
	})
}

func TestAHookThatHangsDelaysOtherVariablesOnce(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var fixed atomic.Bool
		c := graintest.StartWith(t, graintest.Config{Grains: Grains(), Authorize: func(ctx context.Context, call grains.Call) error {
			if call.Variable.Kind() == Clicks.Name && !fixed.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		}})

		d := c.Device("ada")
		require.NoError(t, Clicks.At(d, "ada").Add(t.Context(), 1))
		time.Sleep(6 * time.Second)

		for range 30 {
			require.NoError(t, Title.At(d, "ada").Set(t.Context(), "not held up"))
			time.Sleep(500 * time.Millisecond)
			require.Equal(t, 1, d.Status().Pending)
			require.Contains(t, d.Status().Waits, "authorization has not decided")
		}

		fixed.Store(true)
		require.NoError(t, flush(t, d))
		require.Empty(t, d.Refused())
	})
}

func TestAChangeThatNoBuildDeclaresIsRefused(t *testing.T) {
	simulated(t, func(t *testing.T) {
		d := graintest.Start(t, 1, withoutClicks(Grains())).DeviceWith("ada", edge.Config{Grains: Shared()})
		require.NoError(t, Clicks.At(d, "ada").Add(t.Context(), 3))
		require.Error(t, flush(t, d))

		d.Upgrade(withoutClicks(Shared()))
		require.NoError(t, flush(t, d))
		requireDropped(t, d.Node, 1)
		d.Upgrade(Shared())
		require.EqualValues(t, 3, must(Clicks.At(d.Refused()[0], "ada").Value(t.Context())))
	})
}

func TestADeviceKeepsWhatItsBuildDoesNotDeclare(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		d := c.Device("ada")
		for _, user := range []string{"changed", "kept", "released"} {
			require.NoError(t, Clicks.At(c, user).Add(ctx, 7))
			require.NoError(t, d.Hold(ctx, Clicks.At(d, user)))
		}
		d.Disconnect()
		require.NoError(t, Clicks.At(d, "changed").Add(ctx, 1))
		d.Upgrade(withoutClicks(Shared()))
		all := d.Undeclared()
		require.Len(t, all, 3)
		require.Equal(t, 3, d.Status().Undeclared)
		require.Equal(t, "changed", all[0].Variable.Key())
		require.Equal(t, 1, all[0].Changes)
		require.Positive(t, all[1].Bytes)
		d.Release(all[2])
		d.Connect()
		require.NoError(t, errors.Join(flush(t, d), d.CatchUp(ctx)))
		require.Empty(t, d.Refused(), "the silos still declare it")
		require.Equal(t, 2, d.Status().Undeclared)

		d.Disconnect()
		d.Upgrade(Shared())
		require.Zero(t, d.Status().Undeclared)
		require.Equal(t, []grains.ID{all[1].Variable}, d.Held(), "a copy that lacks the device's own change is not shown")
		require.EqualValues(t, 7, must(Clicks.At(d, "kept").Value(ctx)))
		d.Connect()
		require.EqualValues(t, 8, must(Clicks.At(d, "changed").Value(ctx)))

		d.Upgrade(withoutClicks(Shared()))
		require.NoError(t, d.StartOver(ctx))
		d.Upgrade(withoutClicks(Shared()))
		require.Empty(t, d.Undeclared(), "the next user must not find it")
	})
}

// A device cannot tell whether a peer's build is newer or older than its own. So only the maker of a change gives it up.
func TestChangesThatAPeerPassesOn(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{Grains: withoutClicks(Grains())})
	laptop := f.phone("ada", func(c *edge.Config, _ *radio) {
		c.Grains = withoutClicks(Shared())
		c.Listen = "127.0.0.1:0"
	})

	tablet := f.phone("ada", func(c *edge.Config, _ *radio) { c.Peers = []string{laptop.Addr()} })
	tablet.until(func(s edge.Status) bool { return s.Peers == 1 })
	tablet.leave()
	require.NoError(t, Clicks.At(tablet, "ada").Add(f.ctx, 1))
	laptop.until(func(s edge.Status) bool { return s.Pending == 1 && s.Waits != "" })
	require.NoError(t, laptop.Flush(f.ctx))
	require.Equal(t, 1, laptop.Status().Pending)

	tablet.config.Grains = withoutClicks(Shared())
	tablet.config.Peers = nil
	tablet.restart()
	tablet.back()
	requireDropped(t, tablet.Node, 1)
	laptop.until(func(s edge.Status) bool { return s.Pending == 0 && s.Undeclared == 0 })
}

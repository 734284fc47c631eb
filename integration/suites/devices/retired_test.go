package devices

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

func TestAVariableIsDroppedWhileDevicesUseIt(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, Grains())
		ctx := t.Context()
		away, online := c.Device("ada"), c.Device("ada")
		require.NoError(t, Clicks.At(online, "ada").Add(ctx, 1))
		require.NoError(t, flush(t, online))
		require.NoError(t, away.Hold(ctx, Clicks.At(away, "ada"), Notes.At(away, "ada")))
		away.Disconnect()
		require.NoError(t, Clicks.At(away, "ada").Add(ctx, 5))

		c.Upgrade(0, withoutClicks(Grains()))
		c.Upgrade(1, withoutClicks(Grains()))
		require.NoError(t, online.Hold(ctx, Notes.At(online, "ada")))
		require.NoError(t, Clicks.At(online, "ada").Add(ctx, 2))
		require.ErrorIs(t, flush(t, online), context.DeadlineExceeded, "the upgrade may still be taken back")
		require.Contains(t, online.Status().Waits, "clicks")
		require.Empty(t, online.Refused())

		c.Upgrade(2, withoutClicks(Grains()))
		online.Connect()
		away.Connect()
		for _, d := range []*graintest.Device{online, away} {
			require.NoError(t, flush(t, d))
			requireDropped(t, d.Node, 1)
			require.NoError(t, d.CatchUp(ctx))
			require.Empty(t, d.Status().Waits)
			_, err := Clicks.At(d, "ada").Value(ctx)
			require.ErrorIs(t, err, edge.ErrDropped)
		}
		require.EqualValues(t, 5, must(Clicks.At(away.Refused()[0], "ada").Value(ctx)), "the application can make it elsewhere")

		for i := range 3 {
			c.Upgrade(i, Grains())
		}
		away.Connect()
		time.Sleep(time.Second)
		away.Disconnect()
		require.EqualValues(t, 1, must(Clicks.At(away, "ada").Value(ctx)), "what it held has come back")
		require.NoError(t, away.Redo(ctx, away.Refused()...))
		for _, d := range []*graintest.Device{online, away} {
			require.NoError(t, Clicks.At(d, "ada").Add(ctx, 10))
			d.Connect()
			require.NoError(t, flush(t, d))
		}
		time.Sleep(time.Second)
		require.Empty(t, away.Refused())
		require.Len(t, online.Refused(), 1)
		require.EqualValues(t, 26, must(Clicks.At(c, "ada").Value(ctx)))
	})
}

func TestChangesOutlastARollbackOfAllSilos(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, withoutClicks(Grains()))
		ctx := t.Context()
		d := c.DeviceWith("ada", edge.Config{Grains: Shared()})
		deploy := func(build []grains.Kind) {
			for i := range 3 {
				c.Upgrade(i, build)
			}
			d.Connect()
		}
		deploy(Grains())
		require.NoError(t, errors.Join(d.Hold(ctx, Clicks.At(d, "ada")), Clicks.At(d, "ada").Add(ctx, 1), flush(t, d)))

		deploy(withoutClicks(Grains()))
		require.NoError(t, Clicks.At(d, "ada").Add(ctx, 10))
		require.NoError(t, flush(t, d))
		require.Len(t, d.Refused(), 1, "nobody can tell a rollback from a build that drops the variable")
		require.ErrorIs(t, d.Refused()[0], edge.ErrDropped)

		deploy(Grains())
		time.Sleep(time.Second)
		require.NoError(t, d.Redo(ctx, d.Refused()...))
		require.NoError(t, flush(t, d))
		time.Sleep(time.Second)
		require.Empty(t, d.Refused())
		require.EqualValues(t, 11, must(Clicks.At(c.Silo(1), "ada").Value(ctx)))
	})
}

func TestAWatchOfADroppedVariableEnds(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 1, Grains())
		ctx := t.Context()
		d := c.Device("ada")
		require.NoError(t, d.Hold(ctx, Clicks.At(d, "ada"))) // the ledger has never changed it

		ended := make(chan error, 1)
		go func() {
			for _, err := range Clicks.At(d, "ada").Watch(ctx, nil) {
				if err != nil {
					ended <- err
				}
			}
		}()

		c.Upgrade(0, withoutClicks(Grains()))
		d.Connect()

		select {
		case err := <-ended:
			require.ErrorIs(t, err, edge.ErrDropped)
		case <-time.After(time.Minute):
			t.Fatal("the watch stands still")
		}
	})
}

func TestChangesOutlastATrialOnOneSilo(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := graintest.Start(t, 3, withoutClicks(Grains()))
		ctx := t.Context()
		c.Upgrade(0, Grains())
		c.Upgrade(0, withoutClicks(Grains()))
		d := c.DeviceWith("ada", edge.Config{Grains: Shared()})
		require.NoError(t, Clicks.At(d, "ada").Add(ctx, 1))
		require.ErrorIs(t, flush(t, d), context.DeadlineExceeded)
		require.Empty(t, d.Refused())
	})
}

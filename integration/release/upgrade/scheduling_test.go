package upgrade

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/compat/testdata/format1/theatre"
	"github.com/martinelli-go/martinelli/integration/internal/releases"
)

// A silo of the last release would activate the grain of an IfActive call, and would neither name nor replace a delayed call.
func TestTheLastReleaseRefusesWhatItWouldMisread(t *testing.T) {
	turn(t)
	ctx := t.Context()
	h := foundHouse(t, commandOf(t, releases.Release))

	upgraded, err := silo.Start(ctx, silo.Config{
		Grains: theatre.Grains(), Listen: h.addrs[silos], Join: h.join(), DataDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, upgraded.Stop(ctx)) }()

	client, err := cluster.Connect(ctx, cluster.Config{Silos: h.join()})
	require.NoError(t, err)
	defer client.Close()

	// The program has no durable method, but the silos must refuse before they look for one.
	durable := wire.Method[struct{}, struct{}]{Number: 1, Name: "Knock", Args: wire.EmptyCodec, Result: wire.EmptyCodec}

	onLast, onUpgraded := 0, 0
	for key := int64(0); onLast < 5 || onUpgraded < 5; key++ {
		require.Less(t, key, int64(1000), "no grain has moved to the upgraded silo")
		time.Sleep(20 * time.Millisecond)

		caller := []grains.Caller{client, upgraded}[key%2]
		door := theatre.GetDoor(caller, key)

		_, err := theatre.GetDoor(grains.IfActive(caller), key).Greet(ctx, "ada", 0)
		if errors.Is(err, grains.ErrNotActive) {
			onUpgraded++
		} else {
			require.ErrorIs(t, err, grains.ErrNoSuchMethod)
			require.ErrorContains(t, err, "a release after 0.5")
			onLast++
		}

		require.ErrorIs(t, grains.SetAlwaysActive(ctx, door), grains.ErrNoSuchMethod)
		require.NoError(t, grains.ClearAlwaysActive(ctx, door))
		require.NoError(t, grains.CancelDelayed(ctx, door, "knock"))

		later := wire.NewRef(grains.Delayed(upgraded, "knock", time.Now()), door.GrainID().Kind(), door.GrainID().Key())
		err = wire.Post(ctx, later, &durable, struct{}{})
		require.ErrorIs(t, err, grains.ErrNoSuchMethod)
		require.Regexp(t, "(?i)finish the upgrade", err.Error())
	}
}

package streams

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// A recovery keeps the subscribers' positions, but not the events. New events must not be taken for delivered ones.
func TestSubscribersGetNewEventsAfterARecovery(t *testing.T) {
	t.Parallel()
	siloctl := filepath.Join(t.TempDir(), "siloctl")
	require.NoError(t, child.Build(t.Context(), "../../..", "./cluster/siloctl", siloctl, "-ldflags=-w"))

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	// The subscriber's state is in the ledger.
	start := func(dir string) *silo.Silo {
		s, err := silo.Start(ctx, silo.Config{
			Grains: market.Grains(), Listen: newProcess(t).addr, DataDir: dir, Streams: natsserver.New(natsserver.Config{}),
			Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		t.Cleanup(func() { stop(s) })

		return s
	}

	survivor := t.TempDir()
	old := start(survivor)
	for _, item := range []string{"one", "two"} {
		require.NoError(t, market.Sales.At(old, "shop").Publish(ctx, market.Sale{Item: item}))
	}
	seen(t, market.GetReport(old, "shop"), 2)
	stop(old)

	dir := filepath.Join(t.TempDir(), "data")
	_, err := child.Run(ctx, ".", siloctl, "recover", survivor, "--to", dir, "--yes")
	require.NoError(t, err)

	recovered := start(dir)
	require.NoError(t, market.Sales.At(recovered, "shop").Publish(ctx, market.Sale{Item: "new"}))
	require.Equal(t, []string{"one", "two", "new"}, seen(t, market.GetReport(recovered, "shop"), 3).Items)
}

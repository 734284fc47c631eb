package streams

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/market"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
)

// keeping starts a silo that keeps events and states in its own server.
func keeping(t *testing.T, dir, join string) *silo.Silo {
	server := natsserver.New(natsserver.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	s, err := silo.Start(ctx, silo.Config{
		Grains: market.Grains(), Listen: newProcess(t).addr, DataDir: dir, Join: join, Streams: server, States: server.States(),
		Silence: 6 * time.Second, Lease: 8 * time.Second, Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
	require.NoError(t, err)
	t.Cleanup(func() { stop(s) })

	return s
}

func stop(all ...*silo.Silo) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	var stops sync.WaitGroup
	for _, s := range all {
		stops.Go(func() { _ = s.Stop(ctx) }) // some have nobody to hand over to
	}

	stops.Wait()
}

// The backups are taken while events are published and delivered. In the restored cluster each grain has exactly the events
// of its key, and gets new ones, also when they have moved to a second silo.
func TestABackupHasTheEventsAndStates(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()

	first := keeping(t, t.TempDir(), "")
	second := keeping(t, t.TempDir(), first.Addr())
	awaitVoters(t, first.Addr(), 2)
	l := begin(ctx, first)
	l.more(t, 50)
	operator, err := cluster.Operate(ctx, cluster.Config{Silos: first.Addr()}, "")
	require.NoError(t, err)
	defer operator.Close()

	backUp := func(base string) string {
		for { // An operator gives a silo two seconds to answer, and a busy machine may take longer.
			to := filepath.Join(t.TempDir(), "backup")
			_, err := operator.Backup(ctx, to, cluster.BackupOptions{Base: base})
			silent := errors.As(err, new(*cluster.NoSilo)) || errors.Is(err, cluster.ErrUnreachable)
			if !silent || ctx.Err() != nil {
				assert.NoError(t, err)
				return to
			}

			t.Log(err)
			awaitVoters(t, first.Addr(), 2)
		}
	}

	full := backUp("")
	l.more(t, 5)
	acknowledged := l.count()
	backup := backUp(full)
	dir := filepath.Join(t.TempDir(), "data")
	l.more(t, 20)
	close(l.stop)
	l.done.Wait()
	last, err := market.Sales.At(first, "").Last(ctx)
	require.NoError(t, err)

	stop(first, second)

	base, err := cluster.VerifyBackup(full)
	require.NoError(t, err)
	b, err := cluster.RestoreBackup(backup, dir)
	require.NoError(t, err)
	require.Less(t, b.Changes["streams"].Size, b.Streams.Size-base.Streams.Size/4, "the events of the base are not stored again")

	restored := keeping(t, dir, "")
	require.NoError(t, market.Sales.At(restored, "alone").Publish(ctx, market.Sale{Item: "new"}))
	require.Greater(t, seen(t, market.GetReport(restored, "alone"), 1).Last, last)

	joined := keeping(t, t.TempDir(), restored.Addr())
	kept := 0
	for _, shop := range l.shops {
		topic := market.Sales.At(joined, shop)
		require.NoError(t, topic.Publish(ctx, market.Sale{Item: "new"}))
		var items []string
		for e, err := range topic.Events(ctx, stream.Start) {
			require.NoError(t, err)
			items = append(items, e.Value.Item)
			if e.Value.Item == "new" {
				break
			}

			require.Equal(t, strconv.Itoa(len(items)-1), e.Value.Item)
			kept++
		}

		require.Equal(t, items, seen(t, market.GetReport(joined, shop), len(items)).Items)
	}

	require.GreaterOrEqual(t, kept, acknowledged)
	require.Less(t, kept, l.count())
	r, err := cluster.Inspect(ctx, cluster.Config{Silos: restored.Addr()}, cluster.Inspection{})
	require.NoError(t, err)

	for _, warning := range r.Troubles {
		require.NotRegexp(t, "older|empty", warning.What)
	}

	stop(restored, joined)
}

package natsserver_test

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/statetest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/stream/natsserver"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// withBucket returns a silo that has an event, and finds a bucket.
func withBucket(t *testing.T, c *cluster, markers time.Duration) *silo {
	a := c.join(t, "a")
	c.start(t, a)
	a.publish(t, "deleted event")
	js, err := a.server.JetStream()
	require.NoError(t, err)
	_, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "grains", LimitMarkerTTL: markers})
	require.NoError(t, err)

	return a
}

func TestOldAndNewBucketsForgetAndStillFence(t *testing.T) {
	t.Parallel()
	old := withBucket(t, newCluster(), 0)
	for _, server := range []*natsserver.Server{old.server, serverOfStates(t)} {
		ctx := t.Context()
		p := server.States().(state.Fencer)
		f := state.Field{Number: 1}
		by := state.Owner{Grain: statetest.ID("a"), Token: 2, Forget: true}
		version, err := p.Save(ctx, by, f, state.Record{Value: []byte("value")})
		require.NoError(t, err)

		_, err = p.Save(ctx, by, f, state.Record{Version: version})
		require.NoError(t, err)

		for e, err := range p.List(ctx, by.Grain.Kind()) {
			t.Errorf("the bucket has %v, %v", e, err)
		}

		for by.Token = 1; by.Token <= 2; by.Token++ {
			_, err = p.Save(ctx, by, f, state.Record{Value: []byte("late")})
			require.ErrorIs(t, err, state.ErrFenced)
			require.NoError(t, p.Fence(ctx, by.Grain.Kind(), map[int]uint64{by.Slot: 3}))
		}
	}
}

// The backup has a value and its marker, which has expired before the restore.
func TestARestoreBringsNothingDeletedBack(t *testing.T) {
	t.Parallel()

	ctx, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()

	c := newCluster()
	by := state.Owner{Grain: statetest.ID("a"), Token: 1, Forget: true}
	f := state.Field{Number: 1}
	a := withBucket(t, c, time.Hour)
	version, err := a.server.States().Save(ctx, by, f, state.Record{Value: []byte("deleted value")})
	require.NoError(t, err)

	capture, err := a.log.(backupLog).Prepare(ctx)
	require.NoError(t, err)
	_, err = a.server.States().Save(ctx, by, f, state.Record{Version: version})
	require.NoError(t, err)
	_, err = a.log.(stream.Deleter).Delete(ctx, "s", "k")
	require.NoError(t, err)

	a.publish(t, "kept")
	write, err := capture(ctx)
	require.NoError(t, err)
	var backup bytes.Buffer
	require.NoError(t, write(&backup))
	require.NotContains(t, backup.String(), "deleted event")
	require.Contains(t, backup.String(), "deleted value")

	next := restoredFrom(c, natsserver.Aged(backup.Bytes(), 2*time.Hour))
	x := next.join(t, "x")
	next.start(t, x)
	require.NoError(t, x.log.(backupLog).Restored(ctx))
	all, err := x.server.States().Load(ctx, by, []state.Field{f})
	require.NoError(t, err)
	require.Zero(t, all[0])

	x.reads(t, "kept")
}

func TestABackupFailsIfMarkersMayHaveExpired(t *testing.T) {
	t.Parallel()

	a := withBucket(t, newCluster(), time.Second)
	capture, err := a.log.(backupLog).Prepare(t.Context())
	time.Sleep(time.Second)

	if err == nil {
		_, err = capture(t.Context())
	}

	require.ErrorContains(t, err, "may have missed a deletion")
}

// A start after a crash puts listed files back.
func TestADeletionLeavesNoRemovedFileListed(t *testing.T) {
	t.Parallel()

	a := withBucket(t, newCluster(), 0)
	blocks, _ := filepath.Glob(filepath.Join(a.dir, "*/jetstream/$G/streams/streams_s/msgs/*.blk"))
	require.Len(t, blocks, 1)

	listed := func() bool {
		lists, _ := filepath.Glob(filepath.Join(a.dir, "*.files"))
		return slices.ContainsFunc(lists, func(list string) bool {
			b, _ := os.ReadFile(list)
			return bytes.Contains(b, []byte("streams_s/msgs/"+filepath.Base(blocks[0])))
		})
	}
	require.Eventually(t, listed, time.Minute, 10*time.Millisecond)

	_, err := a.log.(stream.Deleter).Delete(t.Context(), "s", "k")
	require.NoError(t, err)
	require.False(t, listed())
}

func TestABackupHoldsDeletionsBack(t *testing.T) {
	t.Parallel()

	a := withBucket(t, newCluster(), 0)
	check := a.log.(interface{ BeforeDelete() error }).BeforeDelete
	ctx, abandon := context.WithCancel(t.Context())
	defer abandon()

	capture, err := a.log.(backupLog).Prepare(ctx)
	require.NoError(t, err)
	require.NoError(t, check())
	write, err := capture(ctx)
	require.NoError(t, err)
	require.ErrorContains(t, check(), "backup")
	require.NoError(t, write(new(bytes.Buffer)))
	require.NoError(t, check())

	_, err = capture(ctx)
	require.NoError(t, err)
	require.Error(t, check())

	abandon()
	require.Eventually(t, func() bool { return check() == nil }, time.Minute, time.Millisecond)
}

// NATS may give a reader any replica, also one that still catches up.
func TestAServerThatHasMissedADeletionShowsNothingOfIt(t *testing.T) {
	t.Parallel()

	c := newCluster()
	a := c.join(t, "a")
	b := c.join(t, "b")
	late := c.join(t, "c")
	c.start(t, a, b, late)
	_, err := a.log.Append(t.Context(), "s", wire.Event{Key: "other"}) // a backup begins at the oldest event that is kept
	require.NoError(t, err)

	a.publish(t, "deleted event")
	a.isOn(t, 3)
	late.stop(t)
	_, err = a.log.(stream.Deleter).Delete(t.Context(), "s", "k")
	require.NoError(t, err)
	a.publish(t, "kept")

	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()

	for range 3 {
		readers.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				try, end := context.WithTimeout(ctx, 3*time.Second)
				if strings.Contains(tryBackup(try, b), "deleted event") {
					t.Error("a backup has a deleted event")
				}
				end()
			}
		})

		readers.Go(func() {
			for ctx.Err() == nil && !t.Failed() {
				try, end := context.WithTimeout(ctx, 300*time.Millisecond)
				for e, err := range a.log.Read(try, wire.EventQuery{Stream: "s", Key: "k"}) {
					if err == nil && string(e.Data) != "kept" {
						t.Errorf("a reader got %q", e.Data)
					}
					break
				}

				end()
			}
		})
	}

	c.start(t, late)
	a.isOn(t, 3)

	for range 20 {
		late.reads(t, "kept")
	}

	stop()
	require.Contains(t, tryBackup(t.Context(), b), "kept")
}

// tryBackup returns as much of a backup as was written.
func tryBackup(ctx context.Context, s *silo) string {
	var backup strings.Builder
	if capture, err := s.log.(backupLog).Prepare(ctx); err == nil {
		if write, err := capture(ctx); err == nil {
			_ = write(&backup)
		}
	}

	return backup.String()
}

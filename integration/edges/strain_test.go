package edges

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
)

func TestSlowAuthorizeDoesNotBlockADevice(t *testing.T) {
	t.Parallel()
	f := start(t, 1, silo.Config{Authorize: func(ctx context.Context, c grains.Call) error {
		delay := 20 * time.Millisecond
		if c.Variable.Key() == "hangs" {
			delay = time.Hour
		}
		select {
		case <-time.After(delay):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}})
	p := f.phone("ada", offline, onDisk(store.NewMemory()))
	for i := range 60 {
		require.NoError(t, Clicks.At(p, fmt.Sprint(i)).Add(f.ctx, 1))
		if i == 5 {
			require.NoError(t, Clicks.At(p, "hangs").Add(f.ctx, 1))
		}
	}
	p.off.Store(false)
	for i := range 60 {
		f.counts(Clicks.At(f.silos[0], fmt.Sprint(i)), 1)
	}
	require.Empty(t, p.Refused())
}

func onDisk(s store.Store) func(*edge.Config, *radio) {
	return func(c *edge.Config, _ *radio) { c.Dir, c.Store = "", s }
}

func TestFullDiskTakesChangesWhileOnline(t *testing.T) {
	t.Parallel()
	const clicks = 200
	f := start(t, 1, silo.Config{})
	disk := store.NewMemory()
	p := f.phone("ada", onDisk(disk))
	require.NoError(t, p.Hold(f.ctx, Lonely.At(p, "ada"), Clicks.At(p, "ada")))
	disk.Limit(3000)
	large := strings.Repeat("x", 30_000)
	require.NoError(t, Lonely.At(f.silos[0], "ada").Add(f.ctx, large))
	p.until(func(s edge.Status) bool { return errors.Is(s.Storage, edge.ErrFull) })
	for range clicks {
		require.NoError(t, Clicks.At(p, "ada").Add(f.ctx, 1))
		require.NoError(t, p.Flush(f.ctx))
	}
	f.counts(Clicks.At(p, "ada"), clicks)

	// After a crash, the stored base lacks changes that were deleted. It is not shown before it is fetched.
	crashed := f.phone("ada", offline, onDisk(disk.Copy()))
	_, err := Clicks.At(crashed, "ada").Value(f.ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)
	crashed.back()
	f.counts(Clicks.At(crashed, "ada"), clicks)

	// With room, the bases are stored and complete again.
	disk.Limit(0)
	require.NoError(t, p.Close())
	later := f.phone("ada", offline, onDisk(disk.Copy()))
	require.EqualValues(t, clicks, must(Clicks.At(later, "ada").Value(f.ctx)))
	require.Equal(t, []string{large}, f.now(Lonely.At(later, "ada")))
}

package devices

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/device"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

// The changes take several pushes, and the last has observed the first.
func TestManyRestartsWhileOffline(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	p := f.phone("a")
	require.NoError(t, p.Hold(f.ctx, Notes.At(p, "a")))
	p.leave()
	require.NoError(t, Notes.At(p, "a").Add(f.ctx, "milk"))

	for range 11 {
		p.restart()
		for range 100 {
			require.NoError(t, Clicks.At(p, "a").Add(f.ctx, 1))
		}
	}

	require.NoError(t, Notes.At(p, "a").Remove(f.ctx, "milk"))
	p.back()
	require.NoError(t, p.Flush(f.ctx))
	require.Empty(t, p.Refused())
	require.Empty(t, f.now(Notes.At(p, "a")))
}

func TestSleepDoesNotConfirmCopies(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	var slept atomic.Int64
	p := f.phone("a", func(c *edge.Config, _ *radio) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(slept.Load())) }
	})
	require.NoError(t, p.Hold(f.ctx, Notes.At(p, "a")))

	slept.Store(int64(100 * 24 * time.Hour))
	p.leave()
	p.restart()
	_, err := Notes.At(p, "a").All(f.ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)
}

func TestADeviceRefusesToHoldTooMuch(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	p := f.phone("a", offline)
	var all []edge.Holdable
	for i := range device.MaxHeld {
		all = append(all, Clicks.At(p, fmt.Sprint(i)))
	}

	require.ErrorIs(t, p.Hold(f.ctx, all...), edge.ErrNotHeld)
	require.ErrorIs(t, p.Hold(f.ctx, Notes.At(p, "a")), grains.ErrTooLarge)
}

func TestADeviceReadsWhatItsBlockHasWritten(t *testing.T) {
	t.Parallel()

	f := start(t, 3, silo.Config{})
	p := f.phone("a")
	require.NoError(t, p.Hold(f.ctx, Clicks.At(p, "a")))

	online := must(p.Online(f.ctx))
	for i := range 30 {
		require.NoError(t, txn.Atomic(f.ctx, online, func(ctx context.Context) error { return Clicks.At(online, "a").Add(ctx, 1) }))
		require.EqualValues(t, i+1, must(Clicks.At(p, "a").Value(f.ctx)))
	}
}

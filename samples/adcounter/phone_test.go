package adcounter_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

// lossy loses the reply to every write.
type lossy struct {
	wire.Engine
	before func() // runs while the write is on its way
}

func (l lossy) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	l.before()
	_ = l.Engine.Mutate(ctx, id, op)
	return grains.ErrUnknown
}

func withoutReplies(at variable.Place) variable.Place {
	return wire.NewPlace(lossy{wire.Of(at), func() {}})
}

func TestLostRepliesAndRestartsLoseNothing(t *testing.T) {
	booked(t, 3, bounded, func(t *testing.T, c *graintest.Cluster, p *adcounter.Phone) {
		require.Equal(t, 3, show(p, 3))
		require.ErrorIs(t, p.Report(t.Context(), withoutReplies(c)), grains.ErrUnknown)
		require.ErrorIs(t, p.Refresh(t.Context(), withoutReplies(c)), grains.ErrUnknown)
		require.Equal(t, 1, show(p, 20), "an unconfirmed allowance is not used")
		for i := range 3 {
			c.Kill(i)
			c.Restart(i)
			c.Settle()
		}
		for _, allowed := range []int{3, 3, 0} {
			synchronise(t, c, p)
			require.Equal(t, allowed, show(p, 20))
		}
		n, err := counted(t.Context(), c, bounded)
		require.NoError(t, err)
		require.Equal(t, 10, n)
	})
}

func TestARefusedPhoneTakesTheRest(t *testing.T) {
	booked(t, 3, bounded, func(t *testing.T, c *graintest.Cluster, p *adcounter.Phone) {
		require.Equal(t, 4, show(p, 20))
		overtaken := lossy{wire.Of(c), func() { synchronise(t, c, adcounter.NewPhone(5)) }}
		require.ErrorIs(t, p.Refresh(t.Context(), wire.NewPlace(overtaken)), grains.ErrUnknown)
		for _, allowed := range []int{0, 1, 0} {
			synchronise(t, c, p)
			require.Equal(t, allowed, show(p, 20))
		}
	})
}

func TestAPhoneGoesOnAfterAnHourInDoubt(t *testing.T) {
	booked(t, 1, bounded, func(t *testing.T, c *graintest.Cluster, p *adcounter.Phone) {
		require.Equal(t, 3, show(p, 3))
		require.ErrorIs(t, p.Report(t.Context(), withoutReplies(c)), grains.ErrUnknown)
		require.ErrorIs(t, p.Refresh(t.Context(), withoutReplies(c)), grains.ErrUnknown)
		c.Kill(0) // an hour of a running silo is slow to simulate
		time.Sleep(time.Hour + time.Minute)
		c.Restart(0)
		c.Settle()
		time.Sleep(time.Minute) // the client connects again
		require.ErrorIs(t, p.Report(t.Context(), c), variable.ErrTooLate)
		for _, allowed := range []int{1, 3, 0} {
			synchronise(t, c, p)
			require.Equal(t, allowed, show(p, 20))
		}
		n, err := counted(t.Context(), c, bounded)
		require.NoError(t, err)
		require.Equal(t, 7, n, "the allowance that was in doubt is never shown")
	})
}

package experiment

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

func small() Setting {
	return Setting{Impressions: []int{100, 203}, Phones: 5, Period: 3, Online: 10, Offline: 8, Allowance: 4, Loss: 30, Seed: 1}
}

func mustRun(t *testing.T, at variable.Place, s Setting) Result {
	t.Helper()
	r, err := Run(t.Context(), at, s)
	require.NoError(t, err)
	return r
}

func TestRunsKeepTheirPromisesAndRepeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, s := graintest.Start(t, 3, adcounter.Grains()), small()
		for s.Seed = range uint64(6) {
			s.Bounded = s.Seed%2 == 1
			r := mustRun(t, c, s)
			require.NoError(t, r.Check())
			require.Positive(t, r.LostReplies)
			require.Equal(t, s.Bounded, r.Over == 0, "%+v", r)
			require.Equal(t, s.Bounded, r.Under > 0, "%+v", r)
			require.Equal(t, r, mustRun(t, c, s))
		}
	})
}

func TestTheBoundIsTight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := Setting{Impressions: []int{21}, Phones: 10, Period: 1, Online: 1}
		require.Equal(t, s.Bound()-1, mustRun(t, graintest.Start(t, 3, adcounter.Grains()), s).Over)
	})
}

// faulty makes each write of a phone so many times, without its Once.
type faulty struct {
	wire.Engine
	times int
}

func (f faulty) Mutate(ctx context.Context, id wire.ID, op []byte) (err error) {
	if wire.ConsistencyOf(ctx).Once == nil {
		return f.Engine.Mutate(ctx, id, op)
	}
	for i := 0; i < f.times && err == nil; i++ {
		err = f.Engine.Mutate(wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Once = nil }), id, op)
	}
	return err
}

func TestCheckFindsPlantedFaults(t *testing.T) {
	t.Parallel()
	for times, findings := range [][]string{{"lost", "shown beyond the bound"}, {"counted twice"}, {"never shown"}} {
		synctest.Test(t, func(t *testing.T) {
			c := graintest.Start(t, 1, adcounter.Grains())
			err := mustRun(t, wire.NewPlace(faulty{wire.Of(c), times}), small()).Check()
			for _, finding := range findings {
				require.ErrorContains(t, err, "impressions were "+finding)
			}
		})
	}
}

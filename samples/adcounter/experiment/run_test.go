package experiment

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/samples/adcounter"
)

func small() Setting {
	return Setting{Impressions: []int{100, 203}, Phones: 5, Period: 3, Online: 10, Offline: 8, Allowance: 4, Loss: 30, Seed: 1}
}

func mustRun(t *testing.T, c *graintest.Cluster, s Setting) Result {
	t.Helper()
	r, err := Run(t.Context(), Cluster{c, []*silo.Silo{c.Silo(0), c.Silo(1), c.Silo(2)}}, s)
	require.NoError(t, err)
	return r
}

func TestRunsKeepTheirPromisesAndRepeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := graintest.Start(t, 3, adcounter.Grains())
		s := small()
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

// The faults are planted where a silo is asked whether a phone may push.
func TestCheckFindsPlantedFaults(t *testing.T) {
	t.Parallel()
	for _, fault := range []struct {
		refusal  error
		extra    uint64
		findings []string
	}{
		{refusal: errors.New("planted"), findings: []string{"lost", "shown beyond the bound"}},
		{extra: 1, findings: []string{"counted twice"}},
		{extra: 20, findings: []string{"never shown"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var c *graintest.Cluster
			c = graintest.StartWith(t, graintest.Config{Silos: 3, Grains: adcounter.Grains(), Authorize: func(ctx context.Context, call grains.Call) error {
				switch {
				case call.Principal == "":
					return nil
				case fault.refusal != nil:
					return fault.refusal
				}

				return adcounter.Counted.At(c, adcounter.AdID(call.Variable.Key())).Add(variable.WithLevel(ctx, variable.All), fault.extra)
			}})

			err := mustRun(t, c, small()).Check()
			for _, finding := range fault.findings {
				require.ErrorContains(t, err, "impressions were "+finding)
			}
		})
	}
}

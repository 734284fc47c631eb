package simulatedtime

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

const lag = 200 * time.Millisecond

// stale returns for how long length has reported nothing.
func stale(t *testing.T, length func(context.Context) (int, error)) time.Duration {
	t.Helper()
	for start := time.Now(); ; time.Sleep(time.Millisecond) {
		n, err := length(t.Context())
		require.NoError(t, err)
		if n > 0 {
			return time.Since(start)
		}

		require.Less(t, time.Since(start), 10*lag)
	}
}

func TestReplicasLagBySeed(t *testing.T) {
	t.Parallel()

	measure := func(config graintest.Config) (d time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			config.Silos, config.Grains = 3, Grains()
			c := graintest.StartWith(t, config)
			c.Advance(5 * time.Second) // replicas that have just met compare what they have
			require.NoError(t, Tags.At(c.Silo(0), "ada").Add(t.Context(), "new"))
			require.Zero(t, stale(t, Tags.At(c.Silo(0), "ada").Len))

			d = stale(t, Tags.At(c.Silo(1), "ada").Len)
		})

		return d
	}
	require.Less(t, measure(graintest.Config{}), lag/2)

	first := measure(graintest.Config{Lag: lag, Seed: 1})
	require.GreaterOrEqual(t, first, lag/2)
	require.LessOrEqual(t, first, lag+time.Millisecond)
	require.Equal(t, first, measure(graintest.Config{Lag: lag, Seed: 1}))
	require.NotEqual(t, first, measure(graintest.Config{Lag: lag, Seed: 2}))
}

func TestViewsAndQueriesLag(t *testing.T) {
	for name, silos := range map[string]int{"one silo": 1, "three silos": 3} {
		t.Run(name, func(t *testing.T) {
			simulate(t, graintest.Config{Silos: silos, Lag: lag}, func(t *testing.T, c *graintest.Cluster) {
				views := []func(context.Context) (int, error){dataflow.On(c.Silo(0), Uses).Len, dataflow.On(c, Written).Len}
				for _, length := range views {
					_, err := length(t.Context()) // the first read fetches a copy
					require.NoError(t, err)
				}

				require.NoError(t, GetDiary(c, "ada").Note(t.Context(), "new"))
				require.Len(t, entries(t, c, "ada"), 1, "grains do not lag")
				time.Sleep(lag / 4)

				for _, length := range views {
					n, err := length(t.Context())
					require.NoError(t, err)
					require.Zero(t, n)
				}

				for _, length := range views {
					stale(t, length)
				}
			})
		})
	}
}

package core

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/codegen/grainc/testdata/ok/placed"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// models says how many of 32 grains each silo has, after each was called from everywhere.
func models(t *testing.T, c *graintest.Cluster, from ...grains.Caller) (at []int) {
	t.Helper()

	ctx := within(t, time.Minute)
	for _, caller := range from {
		for i := range 32 {
			_, err := placed.GetModel(caller, fmt.Sprint(i)).Train(ctx, 1)
			require.NoError(t, err)
		}
	}

	for i := range 4 {
		if s := c.Silo(i); s != nil {
			at = append(at, s.Stats().Activations["placed.Model"])
		} else {
			at = append(at, -1)
		}
	}

	return at
}

func TestGrainsPlacedByALabelAreOnSilosThatHaveIt(t *testing.T) {
	t.Parallel()
	c := graintest.StartWith(t, graintest.Config{
		Silos:  4,
		Grains: placed.Grains(),
		Labels: []map[string]string{1: {"gpu": "a"}, 3: {"gpu": "b", "zone": "us"}},
	})
	at := models(t, c, c, c.Silo(0), c.Silo(1))
	require.Equal(t, []int{0, 32 - at[3], 0, 32 - at[1]}, at)
	require.Positive(t, at[1])
	require.Positive(t, at[3])

	c.Kill(3)
	require.Equal(t, []int{0, 32, 0, -1}, models(t, c, c.Silo(2)), "all are where the label is left")

	c.Restart(3)
	c.Settle()
	again := models(t, c, c)
	require.Equal(t, []int{0, 32 - again[3], 0, 32 - again[1]}, again)
	require.Positive(t, again[3], "a silo that joins gets its share")
	steps, err := placed.GetModel(c, "7").Train(within(t, time.Minute), 0)
	require.NoError(t, err)
	require.EqualValues(t, 5, steps, "no call is lost, and none had another activation")
}

func TestNoSiloHasTheLabel(t *testing.T) {
	t.Parallel()
	c := graintest.StartWith(t, graintest.Config{Silos: 3, Grains: placed.Grains(), Labels: []map[string]string{{"zone": "us"}, {"gpu": ""}}})
	for name, from := range map[string]grains.Caller{"a client": c, "a silo": c.Silo(0)} {
		_, err := placed.GetCitizen(from, "a").Greet(within(t, time.Minute))
		require.ErrorIs(t, err, grains.ErrNoSuchKind, name)
		require.ErrorContains(t, err,
			`grains of kind placed.Citizen need a silo with the label zone=eu. Start one with "zone": "eu" in its Config.Labels`, name)
	}

	_, err := placed.GetModel(c, "a").Train(within(t, time.Minute), 1)
	require.NoError(t, err)
	c.Kill(1)
	require.Eventually(t, func() bool { return len(c.View().Living()) == 2 }, 30*time.Second, time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = placed.GetModel(c, "a").Train(ctx, 1)
	require.ErrorIs(t, err, grains.ErrNotExecuted, "the call waits for a silo that had the label")
	require.ErrorContains(t, err, `need a silo with the label gpu. Start one with "gpu" in its Config.Labels`)
}

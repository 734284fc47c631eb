package host

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/dataflow"
)

// Each change runs the process once: retracting its own writes does not wake it.
func TestEachChangeRunsAProcessOnce(t *testing.T) {
	t.Parallel()

	var runs atomic.Int64
	rule := dataflow.ForEach("sizes", favorites, func(ctx context.Context, t *dataflow.Turn, user string) error {
		runs.Add(1)
		n, err := favorites.At(t, user).Len(ctx)
		if err != nil {
			return err
		}

		return results.At(t, user).Assign(ctx, slices.Values([]string{fmt.Sprint(n)}))
	})

	w := newWorld(t, 2, 1, rule.Kind())
	n := w.at(0)
	shows := func(want int) func() error {
		return func() error {
			got, err := results.At(n.place(), "u").All(t.Context())
			if have := slices.Collect(got); err != nil || !slices.Equal(have, []string{fmt.Sprint(want)}) || !n.host.Idle() || !w.at(1).host.Idle() {
				return fmt.Errorf("results are %v: %w", have, err)
			}
			return nil
		}
	}

	const changes = 20
	for i := range changes {
		require.NoError(t, favorites.At(n.place(), "u").Add(t.Context(), fmt.Sprint(i)))
		eventually(t, shows(i+1))
		require.EqualValues(t, i+1, runs.Load())
	}

	require.NoError(t, results.At(n.place(), "u").Add(t.Context(), "7")) // as a replica may bring it that was away
	eventually(t, shows(changes))
	require.EqualValues(t, changes+1, runs.Load())
}

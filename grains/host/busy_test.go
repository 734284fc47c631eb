package host_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A look at the grains finds what they are at: which calls run, for how long, and how many wait for them.
func TestSurveyOfBusyGrains(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := single(t, grainhost.Config{}, wire.KindOptions{})
		n, ctx := w.silos[0], t.Context()
		require.NoError(t, w.call(ctx, n, "idle", nothing))
		done := make(chan error, 4) // one for each call
		var lets []chan struct{}
		for _, key := range []string{"a", "b"} {
			first, begun, let := blocking()
			go func() { done <- w.call(ctx, n, key, first) }()
			<-begun
			lets = append(lets, let)
			time.Sleep(10 * time.Second)
		}

		for range 2 {
			go func() { done <- w.call(ctx, n, "b", nothing) }()
		}

		synctest.Wait()
		s := n.host.Survey(10)
		require.Equal(t, map[string]int{kindName: 3}, s.Kinds)
		require.Equal(t, 2, s.Queue)
		require.Len(t, s.Turns, 2)

		for i, key := range []string{"a", "b"} {
			got := s.Turns[i]
			require.Equal(t, []string{kindName, key, "Run"}, []string{got.Kind, got.Key, got.Method})
			require.InDelta(t, 20-10*i, got.For.Seconds(), 0.01)
		}

		require.Len(t, n.host.Survey(1).Turns, 1)
		require.Empty(t, n.host.Survey(0).Turns)
		require.EqualValues(t, 5, n.host.Arrived())

		for _, let := range lets {
			close(let)
		}

		for range 4 {
			require.NoError(t, <-done)
		}

		require.Empty(t, n.host.Survey(10).Turns)
		require.NoError(t, n.host.Stop(ctx))
	})
}

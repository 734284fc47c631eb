package backoff

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSleepEndsWithItsTimeOrItsContext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		require.True(t, Sleep(ctx, time.Second))
		require.Equal(t, time.Second, time.Since(began))
		require.False(t, Sleep(ctx, time.Hour))
		require.Equal(t, time.Minute, time.Since(began))
		require.False(t, Sleep(ctx, 0))
	})
}

func TestPausesDoubleUpToTheLongest(t *testing.T) {
	t.Parallel()

	pause := time.Duration(3)
	for n, want := range []time.Duration{3, 6, 12, 13, 13} {
		require.Equal(t, want, pause)
		require.Equal(t, want, Doubled(3, n, 13))
		pause = Next(pause, 13)
	}

	require.EqualValues(t, math.MaxInt64, Doubled(time.Hour, 40, math.MaxInt64))
	require.Equal(t, time.Hour, Doubled(time.Second, math.MaxInt, time.Hour))
}

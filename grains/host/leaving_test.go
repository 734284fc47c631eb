package host_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A turn that was dropped may end its activation while Stop waits.
func TestNoGoroutineJoinsThoseThatStopWaitsFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := start(t, 1).silos[0].host
		require.Equal(t, time.Minute, h.LeavesLate())
		require.NoError(t, h.Stop(t.Context()))
		require.Zero(t, h.LeavesLate())
		time.Sleep(time.Minute)
	})
}

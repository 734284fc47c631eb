package backoff

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const ms = time.Millisecond

func TestAlignedTickersTickTogether(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ every, now, next time.Duration }{
		{50 * ms, 67 * ms, 100 * ms}, {50 * ms, 100 * ms, 150 * ms}, {50 * ms, 99500 * time.Microsecond, 150 * ms},
		{250 * ms, 267 * ms, 500 * ms}, {250 * ms, 500 * ms, 750 * ms},
	} {
		require.Equal(t, c.next, c.now+untilAligned(time.Unix(0, 0).Add(c.now), c.every))
	}
}

// A ticker that was reset would fire six billion times.
func TestAlignCostsNothingWhileSimulatedYearsPass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(17 * ms)
		tick := time.NewTicker(tickAlignment)
		defer tick.Stop()

		last := <-tick.C
		Align(tick, tickAlignment)
		time.Sleep(10 * 365 * 24 * time.Hour)
		require.Equal(t, tickAlignment, (<-tick.C).Sub(last))
	})
}

package backoff

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAlignedTickersTickTogether(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for every, want := range map[time.Duration][]time.Duration{
		50 * ms:  {67 * ms, 100 * ms, 150 * ms},
		250 * ms: {267 * ms, 500 * ms, 750 * ms},
		20 * ms:  {37 * ms, 57 * ms, 77 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			time.Sleep(17 * ms)
			tick := time.NewTicker(every)
			defer tick.Stop()
			for _, at := range want {
				<-tick.C
				Align(tick, every)
				require.Equal(t, at, time.Since(began))
			}
		})
	}
}

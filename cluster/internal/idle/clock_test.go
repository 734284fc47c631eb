package idle

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// rounds counts those of a loop with a period of a second, until the test ends.
func rounds(t *testing.T, l *Clock) *atomic.Int64 {
	var n atomic.Int64
	go func() {
		tick := time.NewTicker(time.Second)
		defer tick.Stop()

		for {
			l.Await(t.Context().Done())
			select {
			case <-tick.C:
				n.Add(1)
			case <-t.Context().Done():
				return
			}
		}
	}()

	return &n
}

func TestOnlyPassBeginsAnIdlePeriod(t *testing.T) {
	t.Parallel()
	for _, l := range []*Clock{nil, {}} {
		synctest.Test(t, func(t *testing.T) {
			n := rounds(t, l)
			l.Wrote()
			l.Disturb()
			time.Sleep(time.Hour + time.Millisecond)
			require.EqualValues(t, 3600, n.Load())
			require.Equal(t, time.Now(), l.Now())
		})
	}
}

func TestPassSkipsAllButWhatFollowsAStir(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := new(Clock)
		n := rounds(t, l)
		start := time.Now()
		time.AfterFunc(time.Hour, l.Disturb)
		l.Pass(24 * time.Hour)
		require.Equal(t, 24*time.Hour, time.Since(start))
		require.False(t, l.During())
		require.WithinRange(t, l.Now(), start.Add(AfterFault-Moment), start.Add(AfterFault+AfterWrite))
		require.Greater(t, n.Load(), int64(AfterFault/time.Second))
		require.Less(t, n.Load(), int64(100))
	})
}

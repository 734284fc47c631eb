package operations

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAVisitOutlastsTheIntervalOfRepeatedPurges(t *testing.T) {
	t.Parallel()
	for interval, want := range map[time.Duration]time.Duration{
		time.Second: minLinger, 10 * time.Minute: 20 * time.Minute, 50 * time.Minute: maxLinger, 2 * time.Hour: minLinger,
	} {
		synctest.Test(t, func(t *testing.T) {
			var v lingeringReplicas
			first, endFirst := context.WithCancel(t.Context())
			second, endSecond := context.WithCancel(t.Context())
			v.replace(endFirst)
			time.Sleep(interval)
			v.replace(endSecond)
			require.Error(t, first.Err())

			began := time.Now()
			<-second.Done()
			require.Equal(t, want, time.Since(began), "after %v", interval)
		})
	}
}

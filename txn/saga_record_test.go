//go:build inside

package txn

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// After a rollback to release 0.4, only its reminder wakes a queued run.
func TestAQueuedRunIsRemindedWithinADay(t *testing.T) {
	t.Parallel()

	const day = 24 * time.Hour
	now := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		run  sagaRecord
		want time.Duration
	}{
		"without a timeout":  {sagaRecord{Queued: "pay"}, day},
		"with a long one":    {sagaRecord{Queued: "pay", Deadline: now.Add(7 * day)}, day},
		"with a short one":   {sagaRecord{Queued: "pay", Deadline: now.Add(time.Hour)}, time.Hour},
		"asleep, not queued": {sagaRecord{Due: now.Add(7 * day)}, 7 * day},
	} {
		c.run.Phase = Running
		at, ok := c.run.reminderTime(now)
		require.True(t, ok, name)
		require.Equal(t, c.want, at.Sub(now), name)
	}
}

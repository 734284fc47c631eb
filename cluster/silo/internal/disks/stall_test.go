package disks

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/disk"
)

// pausing is a disk whose look takes as long as a pause of the process.
type pausing struct {
	waited time.Duration
	looks  int
}

func (p *pausing) CheckDisk(passed, limit time.Duration) (string, error) {
	p.looks++
	if p.looks == 2 {
		time.Sleep(time.Hour)
	}

	p.waited += passed
	if p.waited >= limit {
		return "data", &disk.Stalled{For: p.waited}
	}

	return "data", nil
}

// A process that was paused in the middle of a sync gives the disk the rest of its time.
func TestAPauseIsNoStall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := Config{Timeout: 15 * time.Second}
		began := time.Now()
		require.ErrorAs(t, r.awaitStall(t.Context(), []OwnDisk{&pausing{}}), new(*disk.Stalled))
		require.InDelta(t, 15, (time.Since(began) - time.Hour).Seconds(), 1)
	})
}

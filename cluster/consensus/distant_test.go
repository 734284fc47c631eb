package consensus

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const distantTrip = 150 * time.Millisecond

// distantTrio returns three replicas that are far apart, and their leader. Lose has the next packet of each direction repeated.
func distantTrio(t *testing.T) (c *trio, leader int, lose func()) {
	var arrived sync.Map                          // the directions that have nothing to lose
	t.Cleanup(func() { time.Sleep(time.Minute) }) // after the groups have closed: what is on its way arrives
	c = newTrio(t, 3, func(cfg *Config) {
		cfg.Regions = true
		cfg.Network.Delay(func(from, to string) time.Duration {
			if _, seen := arrived.LoadOrStore(from+to, true); !seen {
				return distantTrip/2 + distantTrip + 200*time.Millisecond
			}
			return distantTrip / 2
		})
	})
	time.Sleep(15 * time.Second)
	return c, c.leader(), arrived.Clear
}

func TestLostPacketsCostADistantLeaderNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, lose := distantTrio(t)
		before, changed := c.groups[l].Leadership()
		for range 10 {
			lose()
			time.Sleep(2130 * time.Millisecond)
		}
		after, still := c.groups[l].Leadership()
		require.Equal(t, before, after)
		require.Equal(t, changed, still, "it has led all the time")
	})
}

func TestBatchesOverlapBetweenRegions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, l, _ := distantTrio(t)
		submit := func(n int) (all []*Pending) {
			for i := range n {
				time.Sleep(time.Millisecond)
				p, err := c.groups[l].Submit(fmt.Append(nil, "entry ", i))
				require.NoError(t, err)
				all = append(all, p)
			}
			return all
		}
		before := c.groups[l].Stats()
		all := submit(distantBatches + 5)
		sent := time.Now()
		for i, p := range all {
			_, err := p.Wait(t.Context())
			require.NoError(t, err)
			require.Equal(t, before.Applied+uint64(i)+1, p.Position())
			require.Equal(t, i < distantBatches, time.Since(sent) <= distantTrip, "entry %d takes one round trip", i)
		}
		require.EqualValues(t, distantBatches+1, c.groups[l].Stats().Batches-before.Batches, "the rest shares a batch")

		all = submit(3)
		synctest.Wait()
		c.kill(l)
		for _, p := range all {
			_, err := p.Wait(t.Context())
			require.ErrorIs(t, err, ErrInDoubt)
		}
	})
}

package background

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// The membership gives a slot to its next holder at once, while one replica of the ledger applies an entry four seconds late.
// The test is not parallel, because the pause applies to the whole process.
func TestATickIsNotRepeatedWhenItsGrainMovesAndTheLedgerLags(t *testing.T) {
	faults.Need(t)

	for paused := range int64(4) {
		t.Run(fmt.Sprint("replica ", paused), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var ticks tally
				var repeated atomic.Int64
				c := graintest.Start(t, 4, bodies{"Ring": func(_ context.Context, c Call) error {
					for earlier := range c.Tick.Missed + 1 { // a tick that was delivered must not count as missed either
						due := c.Tick.Due.Add(-time.Duration(earlier) * time.Second)
						if ticks.add(c.Self.Key()+due.String()) > 1 {
							repeated.Add(1)
						}
					}
					return nil
				}}.kinds())

				for _, key := range hands {
					require.NoError(t, SetHandRing(t.Context(), GetHand(c, key), grains.Each(time.Second)))
					time.Sleep(time.Second / time.Duration(len(hands)))
				}

				for silo := range 4 {
					time.Sleep(15 * time.Second)

					var entries atomic.Int64
					faults.WatchPoints(func(point string, _ bool) {
						if point == "ledgers/entry-applied" && entries.Add(1) == paused+1 {
							time.Sleep(4 * time.Second)
						}
					})
					time.Sleep(1700 * time.Millisecond)
					err := c.Stop(t.Context(), silo)
					faults.WatchPoints(nil)
					require.NoError(t, err)

					c.Restart(silo)
					c.Settle()
				}

				require.Greater(t, len(ticks.n), 50*len(hands))
				require.Zero(t, repeated.Load())
			})
		})
	}
}

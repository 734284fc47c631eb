package edge

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/device"
)

// startTicks calls Tick of the node's device.Machine periodically until ctx ends. It runs for the duration of a session, or all
// the time if the node may have peers. An idle node ticks slowly, so that it rarely wakes the device. The caller holds mu.
func (n *Node) startTicks(ctx context.Context) {
	t := time.NewTicker(device.TickTime)
	n.ticker = t
	n.idle = false

	n.goroutines.Go(func() {
		defer t.Stop()

		for {
			select {
			case <-t.C:
				n.step((*device.Machine).Tick)
			case <-ctx.Done():
				return
			}
		}
	})
}

// adjustTicker slows the ticker while the state machine reports that it is idle, and speeds it up when it no longer is. It runs
// after each step. The caller holds mu.
func (n *Node) adjustTicker() {
	if n.ticker == nil || n.idle == n.machine.Idle() {
		return
	}

	n.idle = !n.idle
	if n.idle {
		n.ticker.Reset(device.IdleTickTime)
	} else {
		n.ticker.Reset(device.TickTime)
	}
}

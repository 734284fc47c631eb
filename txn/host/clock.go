package host

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// clock corrects this node's clock by that of the ledger's leader. Older transactions win over younger ones, so without the
// correction a node with a slow clock would always win, and a node with a fast clock would never win.
type clock struct{ offset atomic.Int64 }

// at corrects a time of this node's clock, and returns it in nanoseconds since the Unix epoch.
func (c *clock) at(t time.Time) int64 { return t.UnixNano() + c.offset.Load() }

// observe adjusts the offset from leaderTime, a reading of the leader's clock that was taken between sent and received on this
// node's clock. 0 means no reading. The offset changes only as far as that reading proves it wrong.
func (c *clock) observe(sent time.Time, leaderTime int64, received time.Time) {
	if leaderTime != 0 {
		c.offset.Store(min(max(c.offset.Load(), leaderTime-received.UnixNano()), leaderTime-sent.UnixNano()))
	}
}

// LeaderTime returns the time by the clock of the ledger's leader, as of its last answer to c. The error is a wire.ErrNotExecuted.
func LeaderTime(ctx context.Context, c *Coordinator) (time.Time, error) {
	if _, err := c.acquireSeries(ctx, c.txnIDSource()); err != nil { // this ensures that the leader has answered at least once
		// WithoutFate strips the outcome that the cause reports, because this error states its own.
		return time.Time{}, fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}
	return time.Unix(0, c.clock.at(c.Now())), nil
}

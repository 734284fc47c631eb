package host

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// clock corrects this node's clock by that of the ledger's leader. Older blocks win over younger ones, so without it a node
// with a slow clock would always win, and one with a fast clock never.
type clock struct{ offset atomic.Int64 }

// at is a time of this node's clock, corrected, in nanoseconds since the Unix epoch.
func (c *clock) at(t time.Time) int64 { return t.UnixNano() + c.offset.Load() }

// observe takes leaders, a reading of the leader's clock that was made between sent and received on this node's clock. 0
// means no reading. The offset changes only as far as that reading proves it wrong.
func (c *clock) observe(sent time.Time, leaders int64, received time.Time) {
	if leaders != 0 {
		c.offset.Store(min(max(c.offset.Load(), leaders-received.UnixNano()), leaders-sent.UnixNano()))
	}
}

// LeaderTime returns the time by the clock of the ledger's leader, as of its last answer to c. The error is a wire.ErrNotExecuted.
func LeaderTime(ctx context.Context, c *Coordinator) (time.Time, error) {
	if _, err := c.number(ctx, c.ofBlocks()); err != nil { // so there has been an answer
		return time.Time{}, fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrNotExecuted)
	}
	return time.Unix(0, c.clock.at(c.Now())), nil
}

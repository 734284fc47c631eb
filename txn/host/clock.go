package host

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// clock corrects this node's by that of the ledger's leader. Older blocks win over younger ones: a node whose clock is
// slow would always win, and one whose clock is fast never.
type clock struct{ offset atomic.Int64 }

// at is a time of this node's clock, corrected, in nanoseconds since the Unix epoch.
func (c *clock) at(t time.Time) int64 { return t.UnixNano() + c.offset.Load() }

// observe takes a reading of the leader's clock, which was made between two of this node's; 0: there is none. The offset
// stays as it is if it may be right.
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

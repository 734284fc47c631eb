package host

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// crowd is the blocks that a silo has decided by several ledgers. When there are many, their entries share requests and
// batches. Each batch costs all replicas of a ledger a write to their disks.
type crowd struct {
	deciding atomic.Int64
	usual    atomic.Int64 // nanoseconds that an entry takes, smoothed
}

// do is link.Leader.Do. C may be nil.
func (c *crowd) do(ctx context.Context, leader *link.Leader, r *link.LeaderRequest) (*link.LeaderReply, error) {
	from := tuning.Get().CrowdFrom
	if c == nil || r.Op != link.OpPropose || from == 0 || c.deciding.Load() < from || !outlastsOffer(ctx) {
		return leader.Do(ctx, r)
	}
	r.Slack = c.slack()
	began, p := time.Now(), leader.Offer(r)
	select {
	case <-p.Done():
	case <-ctx.Done():
		return nil, fmt.Errorf("the leader of ledger %d has not answered: %v: %w", r.Ledger, context.Cause(ctx), wire.ErrUnknown)
	}
	reply, err := p.Result()
	if errors.Is(err, wire.ErrNotExecuted) { // Do looks for a leader, and leaves no doubt if ctx ends meanwhile
		return leader.Do(ctx, r)
	}
	c.took(time.Since(began))
	return reply, err
}

// outlastsOffer says whether ctx lasts until Offer has given up on a leader that cannot be reached. A proposal cannot be
// withdrawn, so it is in doubt if ctx ends first.
func outlastsOffer(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() == nil && (!ok || time.Until(deadline) > tuning.Get().AskTime*5/6)
}

// slack is how long an entry may wait at its leader for others: a quarter of what entries take.
func (c *crowd) slack() time.Duration {
	if slack := time.Duration(c.usual.Load()) / 4; slack >= time.Millisecond && tuning.Get().CrowdSlack {
		return min(slack, link.MaxSlack)
	}
	return 0
}

// took notes the time of an entry. One that has met a fault counts like a slow one. Notes at the same moment may be lost.
func (c *crowd) took(d time.Duration) {
	usual := c.usual.Load()
	c.usual.Store(usual + (int64(min(d, 8*link.MaxSlack))-usual)/16)
}

package host

import (
	"context"
	"errors"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A grain's method may begin a transaction through a client, whose coordinator then runs it. The ledger does not let a client
// declare which call a transaction is part of, because that would let it change the outcomes of other principals. So before the
// client submits changes, the method's silo commits an empty part of the call: a transaction without changes that names the call
// in commit.Decision.Call. From then on the call is not repeated. If the call has been retried already, that part is refused, and
// the transaction fails.

// announceChanges makes the silo of the method that began x commit an empty part of its call, if the attempt needs that.
func announceChanges(ctx context.Context, x *execution, branch *link.Branch) error {
	var hasChanges bool
	branch.With(func(b *commit.Block) { hasChanges = b.Changes() && b.Err() == nil })
	if !hasChanges || x.changesAnnounced || !x.callSilo.hasOwners() {
		return nil
	}

	err := commitEmptyPart(ctx, x.callSilo, x.call)
	x.changesAnnounced = err == nil
	return err
}

func commitEmptyPart(ctx context.Context, c *Coordinator, call commit.Attempt) error {
	ids, err := c.acquireSeries(ctx, c.txnIDSource())
	if err != nil {
		return err
	}

	id := ids.next()
	defer c.Answer(wire.BlockID(id)) // acknowledges the outcome, so that the ledger may forget it

	for attempt := 0; ; attempt++ {
		sleepBeforeRetry(ctx, attempt)
		r, err := c.propose(ctx, commit.Decision{Attempt: commit.Attempt{ID: id, N: 1}, Call: call})
		switch {
		case errors.Is(err, wire.ErrUnknown) && ctx.Err() == nil: // The ledger commits a decision only once.
		case err != nil: // The transaction itself has not been submitted, so its error must not match ErrUnknown.
			return fmt.Errorf("recording that it is a part of the call %v: %v", call.ID, err)
		case r.Code == commit.Committed, r.Code == commit.AlreadyCommitted:
			return nil
		case r.Code == commit.Forgotten:
			c.Gone(id.Client) // drops the ended client number, so that the next transaction registers a new one
			return commit.ErrClientGone
		default:
			return commit.ErrCallOver
		}
	}
}

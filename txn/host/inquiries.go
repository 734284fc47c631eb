package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Any client may ask for the outcome of a silo's transaction, and the ids are easy to guess. The ledger aborts a transaction that
// it is asked about, even one that has not begun. So before a silo appends a client's inquiry, it calls MayInquire, which asks
// this coordinator and the other silos whether the transaction is still running or has not begun.

// recordInDoubt records that a transaction has returned an error with its id, by which clients may now ask for the outcome.
func (c *Coordinator) recordInDoubt(id commit.ID) {
	if s := c.txnSeries.Load(); s != nil && s.client == id.Client {
		s.returnedInDoubt.Store(id.Seq, struct{}{})
	}
}

// isUnfinished reports whether an id belongs to a transaction of this silo that is running, or has not begun.
func (c *Coordinator) isUnfinished(id commit.ID) bool {
	s := c.txnSeries.Load()
	if s == nil || s.client != id.Client {
		return false
	}

	_, returnedInDoubt := s.returnedInDoubt.Load(id.Seq)
	return !returnedInDoubt && !s.acknowledged.has(id.Seq)
}

// MayInquire returns an error if a client's inquiry about an id must not be appended to the log. The error is a
// wire.ErrNotExecuted. Silos of earlier releases do not report which of their transactions have returned.
func (c *Coordinator) MayInquire(ctx context.Context, id commit.ID) error {
	if c.Replica == nil {
		return nil
	}

	// commit.Blocks owns the client numbers of the transactions that silos begin. Only their ids need this protection.
	if owner, _ := c.Replica.Owner(id.Client); owner != commit.Blocks {
		return nil
	}

	// Displaces reports that the id is so far ahead that the inquiry would make the ledger forget earlier outcomes.
	if !c.usesRouter() && c.Replica.Displaces(id) || c.isUnfinished(id) || c.isUnfinishedElsewhere(ctx, id) {
		return fmt.Errorf("transaction %v belongs to a silo, and has not ended. Ask again later: %w", id, wire.ErrNotExecuted)
	}

	return nil
}

// isUnfinishedElsewhere asks all live silos whether the id belongs to one of their transactions that has not returned: see Status.
func (c *Coordinator) isUnfinishedElsewhere(ctx context.Context, id commit.ID) bool {
	if s, _ := c.seriesOf(id.Client); s != nil || c.Views == nil || c.Views.Current() == nil {
		return false
	}

	// The caller must not be able to cut this short. A silo that does not answer within tuning.Values.VouchTime counts as having
	// no such transaction: it may have died, which is the usual reason for an inquiry.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tuning.Get().VouchTime)
	defer cancel()

	silos := c.Views.Current().Living()
	open := make(chan bool, len(silos)) // buffered, so that no sender blocks
	for _, m := range silos {
		go func() {
			n, err := c.Ask(ctx, m.Addr, commit.Attempt{ID: id, N: commit.AllAttempts})
			open <- err == nil && n.Kind == link.NoticeRunning
		}()
	}

	for range silos {
		if <-open {
			return true
		}
	}

	return false
}

package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file contains what a silo's coordinator does for a client that has no coordinator, such as one that comes through package
// cluster/gateway. The ledger treats these requests as the silo's own, so the caller must first check that the ids belong to the
// client.

// Guest is a transaction that a silo coordinates for a client.
type Guest struct {
	// ID is chosen by the client, so that the client can ask for the outcome even if it gets no reply. The transaction never gets
	// another id. The ledger may forget the client's ids up to Answered.
	ID       wire.BlockID
	Answered uint64
	// ReadOnly has the same meaning as in wire.Closure.
	ReadOnly bool
	// Younger is added to the transaction's timestamp. So the transaction yields to the transactions that begin within that time.
	Younger time.Duration
	// Run runs the function once.
	Run func(ctx context.Context) error
	// Check returns an error if the client is not allowed to submit the decision.
	Check func(ctx context.Context, d commit.Decision) error
	// Committed is called in addition to Config.Committed.
	Committed func(variable wire.ID, pos uint64)
}

// AtomicFor runs a client's transaction.
func (c *Coordinator) AtomicFor(ctx context.Context, g Guest) error {
	ctx, cancel := link.Bounded(ctx) // adds the default timeout if ctx has no deadline
	defer cancel()

	x := &execution{Coordinator: c, closure: wire.Closure{Run: g.Run, ReadOnly: g.ReadOnly}, id: commit.ID(g.ID), acknowledgedUpTo: g.Answered, clientTxn: &g}
	x.expectsNoChange = g.ReadOnly
	x.txn = commit.NewBlock(x.id, commit.Timestamp{Time: c.clock.at(c.Now().Add(g.Younger)), Client: x.id.Client, Seq: x.id.Seq})

	return x.execute(ctx)
}

// check returns an error if a decision must not be submitted.
func (x *execution) check(ctx context.Context, d commit.Decision) error {
	if err := x.Check(d); err != nil || x.clientTxn == nil {
		return err
	}
	return x.clientTxn.Check(ctx, d)
}

// RegisterFor gets a client number for a client's ids. [Coordinator.NewSeries] does the same, and also returns where the ids
// begin.
func (c *Coordinator) RegisterFor(ctx context.Context, owner commit.Owner) (uint64, error) {
	before, err := c.NewSeries(ctx, owner)
	return before.Client, err
}

// EndFor makes the ledger forget a client's ids.
func (c *Coordinator) EndFor(ctx context.Context, number uint64) error {
	if _, err := c.propose(ctx, commit.End{Client: number}); err != nil {
		return fmt.Errorf("releasing the client number %d: %w", number, err)
	}
	return nil
}

// OutcomeFor is Outcome on behalf of a client. The inquiry may make the ledger forget older ids only if the id is the client's
// own.
func (c *Coordinator) OutcomeFor(ctx context.Context, id wire.BlockID, isOwnID bool) (wire.Outcome, error) {
	return c.outcome(ctx, id, isOwnID)
}

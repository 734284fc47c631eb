package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file has what a silo's coordinator does for a client that has no coordinator, such as one that comes through the
// gateway. The ledger takes these requests for the silo's own, so the caller must first check that the ids belong to the
// client.

// Guest is a block that a silo coordinates for a client.
type Guest struct {
	// ID is the client's, so that it can ask for the outcome even if it hears nothing more. The block never gets
	// another. The ledger may forget the client's ids up to Answered.
	ID       wire.BlockID
	Answered uint64
	// ReadOnly is that of wire.Closure.
	ReadOnly bool
	// Younger is by how much the block counts as younger than it is. It gives way to the blocks that begin within that time.
	Younger time.Duration
	// Run runs the function once.
	Run func(ctx context.Context) error
	// Check says why the client may not have a decision submitted.
	Check func(ctx context.Context, d commit.Decision) error
	// Committed is called besides that of the Config.
	Committed func(variable wire.ID, pos uint64)
}

// AtomicFor runs a client's block.
func (c *Coordinator) AtomicFor(ctx context.Context, g Guest) error {
	ctx, cancel := link.Bounded(ctx)
	defer cancel()

	x := &execution{Coordinator: c, cl: wire.Closure{Run: g.Run, ReadOnly: g.ReadOnly}, id: commit.ID(g.ID), upTo: g.Answered, guest: &g}
	x.expectsNoChange = g.ReadOnly
	x.block = commit.NewBlock(x.id, commit.Timestamp{Time: c.clock.at(c.Now().Add(g.Younger)), Client: x.id.Client, Seq: x.id.Seq})

	return x.execute(ctx)
}

// check says why a decision must not be submitted.
func (x *execution) check(ctx context.Context, d commit.Decision) error {
	if err := x.Check(d); err != nil || x.guest == nil {
		return err
	}
	return x.guest.Check(ctx, d)
}

// RegisterFor gets a number for a client's ids. NewSeries also says where they begin.
func (c *Coordinator) RegisterFor(ctx context.Context, owner commit.Owner) (uint64, error) {
	before, err := c.NewSeries(ctx, owner)
	return before.Client, err
}

// EndFor has the ledger forget a client's ids.
func (c *Coordinator) EndFor(ctx context.Context, number uint64) error {
	if _, err := c.propose(ctx, commit.End{Client: number}); err != nil {
		return fmt.Errorf("ending the number %d: %w", number, err)
	}
	return nil
}

// OutcomeFor is Outcome for a client. Only if the id is its own may the question make the ledger forget older ones.
func (c *Coordinator) OutcomeFor(ctx context.Context, id wire.BlockID, own bool) (wire.Outcome, error) {
	return c.outcome(ctx, id, own)
}

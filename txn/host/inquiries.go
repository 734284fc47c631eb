package host

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Any client may ask what became of a silo's block, and the ids are easy to guess. The ledger aborts a block that it is
// asked about, even one that has not begun. So before a silo appends a client's question, it calls MayInquire, which asks
// this coordinator and the other silos whether the block has yet to return.

// noteInDoubt notes that a block has returned an error with its id, by which clients may now ask for the outcome.
func (c *Coordinator) noteInDoubt(id commit.ID) {
	if s := c.blocks.Load(); s != nil && s.client == id.Client {
		s.returnedInDoubt.Store(id.Seq, struct{}{})
	}
}

// isOpen says whether an id is that of a block of this silo which runs, or has not begun.
func (c *Coordinator) isOpen(id commit.ID) bool {
	s := c.blocks.Load()
	if s == nil || s.client != id.Client {
		return false
	}

	_, returnedInDoubt := s.returnedInDoubt.Load(id.Seq)
	return !returnedInDoubt && !s.known.has(id.Seq)
}

// MayInquire says why a client's question about an id must stay out of the log. The error is a wire.ErrNotExecuted. Silos of
// earlier releases do not say which of their blocks have returned.
func (c *Coordinator) MayInquire(ctx context.Context, id commit.ID) error {
	if c.Replica == nil {
		return nil
	}

	// commit.Blocks owns the numbers of the blocks that silos begin. Only their ids need this protection.
	if by, _ := c.Replica.Owner(id.Client); by != commit.Blocks {
		return nil
	}

	// Displaces says that the id is so far ahead that the question would make the ledger forget earlier outcomes.
	if !c.routes() && c.Replica.Displaces(id) || c.isOpen(id) || c.isOpenElsewhere(ctx, id) {
		return fmt.Errorf("atomic block %v is a silo's, and has not ended. Ask again later: %w", id, wire.ErrNotExecuted)
	}

	return nil
}

// isOpenElsewhere asks all living silos whether the id is that of a block of theirs which has not returned: see Status.
func (c *Coordinator) isOpenElsewhere(ctx context.Context, id commit.ID) bool {
	if s, _ := c.seriesOf(id.Client); s != nil || c.Views == nil || c.Views.Current() == nil {
		return false
	}

	// The asker must not be able to cut this short. A silo that does not answer may have died, which is why clients ask.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), tuning.Get().VouchTime)
	defer cancel()

	silos := c.Views.Current().Living()
	open := make(chan bool, len(silos)) // no sender waits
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

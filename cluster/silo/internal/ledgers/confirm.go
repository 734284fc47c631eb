package ledgers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Ledger 0 keeps each change that a block has made to a variable, until every store has confirmed that it has stored the
// change. This file sends this silo's confirmations, as commit.Logged entries. The first one also tells the ledger of the
// store.

// ConfirmLogged periodically tells ledger 0 up to which position the variables here are durable, until the incarnation ends.
func (s *Keeper) ConfirmLogged() {
	tick := time.NewTicker(tuning.Get().ConfirmTime)
	defer tick.Stop()
	failing := s.Health.Chore("ledger", "the silo cannot confirm what it has stored, so the ledger keeps all changes of variables and grows",
		"See whether the ledger has a leader, and whether this silo's disk works")
	var confirmed uint64
	for {
		s.Self.Views.Lull.Await(s.Life.Done())
		select {
		case <-s.Life.Done():
			return
		case <-tick.C:
			backoff.Align(tick, tuning.Get().ConfirmTime)
		}
		// Not the ledger's own position: what it has applied may still be on its way to the variables here.
		at := s.Ledgers.FSM.Drained()
		// Changes that arrive from now on may miss the handover, so the ledger must keep them.
		if s.Membership.HasLeft() || s.Membership.WasRemoved() {
			failing.Note(nil)
			return
		}
		// Silos lists the stores that the ledger keeps changes for. Such a store sends nothing if the ledger keeps no change
		// after its last confirmation. So an idle cluster appends no entries.
		if known := slices.Contains(s.Ledgers.Ledger.Silos(), string(s.Self.ID)); at == 0 || known && (at == confirmed || !s.Ledgers.Ledger.Owes(confirmed)) {
			failing.Note(nil)
			continue
		}
		ctx, cancel := context.WithTimeout(s.Life.Context(), 5*time.Second)
		err := s.confirm(ctx, at)
		if failing.Note(err); err == nil {
			confirmed = at
		}
		cancel()
	}
}

// confirm waits until the variables here are durable, and then tells the ledger that they are so up to the position at.
func (s *Keeper) confirm(ctx context.Context, at uint64) error {
	if err := s.Variables.Durable(ctx); err != nil {
		return err
	}
	faults.Pause("ledgers/deltas-confirmed")
	_, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{
		Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Logged{Silo: string(s.Self.ID), Pos: at}),
	})
	return err
}

// ConfirmFirst makes this store known to ledger 0, which then keeps changes for it too. Call it before the silo keeps
// variables. It repeats the entry if an answer is lost.
func (s *Keeper) ConfirmFirst(ctx context.Context) error {
	for !slices.Contains(s.Ledgers.Ledger.Silos(), string(s.Self.ID)) {
		err := s.confirm(ctx, s.Ledgers.FSM.Drained())
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("silo: registering with the ledger: %w", err)
		}
		backoff.Sleep(ctx, confirmPause)
	}
	return nil
}

// confirmPause is the time between two tries of ConfirmFirst.
const confirmPause = 100 * time.Millisecond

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
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Ledger 0 keeps each change that a block has made to a variable, until every store has confirmed that it has stored the
// change. This file sends this silo's confirmations, as commit.Logged entries. The first one also tells the ledger of the
// store. The leader also confirms for the stores that have handed their variables over.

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

		s.releaseDeparted(at)

		// Silos lists the stores that the ledger keeps changes for. Such a store sends nothing if the ledger keeps no change
		// after its last confirmation. So an idle cluster appends no entries.
		if known := slices.Contains(s.Ledgers.Ledger.Silos(), string(s.Self.ID)); at == 0 || known && (at == confirmed || !s.Ledgers.Ledger.Owes(confirmed)) {
			failing.Note(nil)
			continue
		}

		ctx, cancel := context.WithTimeout(s.Life.Context(), 5*time.Second)
		err := s.confirm(ctx, at)
		failing.Note(err)

		if err == nil {
			confirmed = at
		}

		cancel()
	}
}

// releaseDeparted lets ledger 0 drop the changes up to the position at that it keeps for stores which need none. Only the
// leader does that. It does not use commit.Left, because that would give the rights of a silo that only restarts to another.
func (s *Keeper) releaseDeparted(at uint64) {
	ledger := s.Ledgers.Ledger
	if !s.Ledgers.LedgerLog.IsLeader() || !ledger.Owes(0) {
		return
	}

	// A view that is older than the mark may not show that a store has returned, and that changes were left to it.
	mark := ledger.MarkedView()
	table := s.Self.Views.Current()
	if mark == 0 || table.Number < mark {
		return
	}

	var confirmations []commit.Command
	for _, m := range table.Members {
		if s.hasDeparted(m) && ledger.Owes(ledger.LoggedUpTo(string(m.ID))) {
			confirmations = append(confirmations, commit.Logged{Silo: string(m.ID), Pos: at})
		}
	}

	if len(confirmations) > 0 {
		faults.Probe("ledgers/departed-store-released")
		_ = s.propose(s.Life.Context(), confirmations...) // the next tick repeats it
	}
}

// hasDeparted reports whether a store of ledger 0 needs none of the changes so far. It has handed over what was left to it,
// and is not a keeper, so it fetches its variables from others if it returns. A store that returns applies the ledger before
// it joins, and must miss no change from then on. So it no longer counts as departed once it answers the leader.
func (s *Keeper) hasDeparted(m view.Member) bool {
	if m.Alive() || m.Keeps() || !s.HandedOver(m) {
		return false
	}

	members, _ := s.Ledgers.LedgerLog.Members()
	replica, isMember := members.Find(string(m.ID))

	return isMember && time.Since(replica.LastContact) > departedSilence
}

// departedSilence is longer than a running replica goes without answering the leader.
const departedSilence = time.Second

// proposeTime bounds one attempt to append an entry to ledger 0.
const proposeTime = 5 * time.Second

// propose appends an entry to ledger 0.
func (s *Keeper) propose(ctx context.Context, commands ...commit.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()

	_, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commands...)})

	return err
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

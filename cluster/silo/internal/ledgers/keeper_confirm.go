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

// Ledger 0 keeps each change that a transaction has made to a variable, until every store has confirmed that it has stored the
// change. This file sends this silo's confirmations, as commit.Logged entries. The first confirmation also registers the store
// with the ledger. The leader also confirms on behalf of the stores that have handed over their variables.

// ConfirmLogged periodically tells ledger 0 up to which position this silo's variables are durable, until the incarnation ends.
func (s *Keeper) ConfirmLogged() {
	tick := time.NewTicker(tuning.Get().ConfirmTime)
	defer tick.Stop()

	// Chore registers a health warning, which is shown while failing.Note keeps recording errors.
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

		// This is not the ledger's own position, because changes that the ledger has applied may not have reached the local
		// variables yet.
		pos := s.Ledgers.FSM.Drained()

		// Changes that arrive from now on may miss the handover, so the ledger must keep them.
		if s.Membership.HasLeft() || s.Membership.WasRemoved() {
			failing.Note(nil)
			return
		}

		s.releaseDeparted(pos)

		// Ledger.Silos lists the stores that the ledger keeps changes for. A listed store sends nothing unless Ledger.Owes
		// reports that the ledger holds a change newer than the store's last confirmation. So an idle cluster appends no entries.
		if known := slices.Contains(s.Ledgers.Ledger.Silos(), string(s.Self.ID)); pos == 0 || known && (pos == confirmed || !s.Ledgers.Ledger.Owes(confirmed)) {
			failing.Note(nil)
			continue
		}

		ctx, cancel := context.WithTimeout(s.Life.Context(), 5*time.Second)
		err := s.confirm(ctx, pos)
		failing.Note(err)

		if err == nil {
			confirmed = pos
		}

		cancel()
	}
}

// releaseDeparted lets ledger 0 drop the changes up to pos that it keeps for stores which no longer need them. Only the leader
// does this. It does not use commit.Left, because that would give a silo's rights to bounded counters (its part of the amount
// that may be spent) to another silo, even if it is only restarting.
func (s *Keeper) releaseDeparted(pos uint64) {
	ledger := s.Ledgers.Ledger
	if !s.Ledgers.LedgerLog.IsLeader() || !ledger.Owes(0) {
		return
	}

	// A membership table that is older than the ledger's view marker (the number of the table that determines which silos store
	// changes) may not show that a store has returned, and that changes were assigned to it to store.
	viewMarker := ledger.MarkedView()
	table := s.Self.Views.Current()
	if viewMarker == 0 || table.Number < viewMarker {
		return
	}

	var confirmations []commit.Command
	for _, m := range table.Members {
		if s.hasDeparted(m) && ledger.Owes(ledger.LoggedUpTo(string(m.ID))) {
			confirmations = append(confirmations, commit.Logged{Silo: string(m.ID), Pos: pos})
		}
	}

	if len(confirmations) > 0 {
		faults.Probe("ledgers/departed-store-released")
		_ = s.propose(s.Life.Context(), confirmations...) // the next tick retries
	}
}

// hasDeparted reports whether a store of ledger 0 needs none of the changes so far. Such a store has handed over the changes that
// were assigned to it, and no longer stores variables (Member.Keeps), so it fetches them from other silos if it returns. A
// returning store applies the ledger before it joins, and must miss no change from then on. So it no longer counts as departed
// once it answers the leader.
func (s *Keeper) hasDeparted(m view.Member) bool {
	if m.Alive() || m.Keeps() || !s.HandedOver(m) {
		return false
	}

	members, _ := s.Ledgers.LedgerLog.Members()
	replica, isMember := members.Find(string(m.ID))

	return isMember && time.Since(replica.LastContact) > departedThreshold
}

// departedThreshold is longer than a running replica goes without answering the leader.
const departedThreshold = time.Second

// proposeTimeout bounds one attempt to append an entry to ledger 0.
const proposeTimeout = 5 * time.Second

// propose appends an entry to ledger 0.
func (s *Keeper) propose(ctx context.Context, commands ...commit.Command) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()

	_, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Entry: commit.EncodeEntry(commands...)})

	return err
}

// confirm waits until the local variables are durable, and then tells the ledger that they are durable up to pos.
func (s *Keeper) confirm(ctx context.Context, pos uint64) error {
	if err := s.Variables.Durable(ctx); err != nil {
		return err
	}

	faults.Pause("ledgers/deltas-confirmed")
	_, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{
		Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Logged{Silo: string(s.Self.ID), Pos: pos}),
	})

	return err
}

// ConfirmFirst makes this store known to ledger 0, which then keeps changes for it too. Call it before the silo stores variables.
// It repeats the entry if an answer is lost.
func (s *Keeper) ConfirmFirst(ctx context.Context) error {
	for !slices.Contains(s.Ledgers.Ledger.Silos(), string(s.Self.ID)) {
		err := s.confirm(ctx, s.Ledgers.FSM.Drained())
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("silo: registering with the ledger: %w", err)
		}

		backoff.Sleep(ctx, confirmRetryDelay)
	}

	return nil
}

// confirmRetryDelay is the delay between two attempts of ConfirmFirst.
const confirmRetryDelay = 100 * time.Millisecond

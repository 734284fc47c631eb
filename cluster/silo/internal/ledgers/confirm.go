package ledgers

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// ConfirmLogged tells the log up to where the variables here are durable, so that it need not keep what
// blocks did to them.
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
		// Not the ledger's own position: what it has applied may still be on its way to the replicas.
		at := s.Shelf.FSM.Drained()
		if known := slices.Contains(s.Shelf.Ledger.Silos(), string(s.Self.ID)); at == 0 || known && (at == confirmed || !s.Shelf.Ledger.Owes(confirmed)) {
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

// confirm tells the log that what is up to there is durable here.
func (s *Keeper) confirm(ctx context.Context, at uint64) error {
	if err := s.Variables.Durable(ctx); err != nil {
		return err
	}
	_, err := s.Blocks.Leader.Do(ctx, &link.LeaderRequest{
		Op: link.OpPropose, Entry: commit.EncodeEntry(commit.Logged{Silo: string(s.Self.ID), Pos: at}),
	})
	return err
}

// ConfirmFirst has the ledger keep for this store, too, what it has not logged, before variables are kept here.
// An answer that is lost is no matter: it is told again.
func (s *Keeper) ConfirmFirst(ctx context.Context) error {
	for !slices.Contains(s.Shelf.Ledger.Silos(), string(s.Self.ID)) {
		err := s.confirm(ctx, s.Shelf.FSM.Drained())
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

package ledgers

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Ledger 0 gets a mark whenever the silos that store variables, or the states of those silos, change. The marks determine which
// silos store a change: see package grains/variable/host. A mark is the number of a committed membership table, and marks only
// increase, so any silo may propose one at any time. No mark is logged before all silos support commit.MarkFormat.

// markDelay is how long a silo waits for the leader to log a mark, and also the delay between two attempts.
const markDelay = time.Second

// logMarks logs the marks that this silo's membership tables require, until ctx ends. The leader does so immediately. Another
// silo does so only if the mark stays missing: the leader's membership may lag, or this silo may have skipped tables and need a
// mark after the gap.
func (s *Keeper) logMarks(ctx context.Context) {
	changed := make(chan struct{}, 1) // capacity 1: only the newest table matters
	unsubscribe := s.Self.Views.Subscribe(func(*view.Table) {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
	defer unsubscribe()

	// Until the silo serves, its membership table and its format may be stale.
	select {
	case <-s.Membership.Serving():
	case <-ctx.Done():
		return
	}

	for {
		s.ensureMark(ctx, s.Variables.WantedMark())

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// ensureMark returns when ledger 0 has a mark of at least that version, or ctx ends.
func (s *Keeper) ensureMark(ctx context.Context, version uint64) {
	mayPropose := s.Ledgers.LedgerLog.IsLeader()
	for s.Ledgers.Ledger.MarkedView() < version {
		if mayPropose && s.usesMarks() {
			err := s.propose(ctx, commit.MarkView{Number: s.Variables.WantedMark()})
			if err == nil {
				return
			}
		}
		if !backoff.Sleep(ctx, markDelay) {
			return
		}

		s.Self.Views.Lull.Await(ctx.Done())
		mayPropose = true
	}
}

// usesMarks reports whether every silo that reads ledger 0 supports marks.
func (s *Keeper) usesMarks() bool {
	return s.Membership.Format() >= commit.MarkFormat || s.Ledgers.Ledger.MarkedView() > 0
}

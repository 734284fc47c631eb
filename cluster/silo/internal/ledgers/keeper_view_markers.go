package ledgers

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// Ledger 0 gets a view marker (commit.MarkView) whenever the silos that store variables, or the states of those silos, change.
// The markers determine which silos store a change: see package grains/variable/host. A marker holds the number of a committed
// membership table (a view), and those numbers only increase, so any silo may propose one at any time. No marker is logged before
// all silos support commit.MarkFormat.

// viewMarkerDelay is how long a silo waits for the leader to log a view marker, and also the delay between two attempts.
const viewMarkerDelay = time.Second

// logViewMarkers logs the view markers that this silo's membership tables require, until ctx ends. The leader does so immediately.
// Another silo does so only if the view marker stays missing: the leader's membership may lag, or this silo may have skipped
// tables and need a view marker after the gap.
func (s *Keeper) logViewMarkers(ctx context.Context) {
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
		s.ensureViewMarker(ctx, s.Variables.WantedMark())

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// ensureViewMarker returns when ledger 0 has a view marker of at least that version, or ctx ends.
func (s *Keeper) ensureViewMarker(ctx context.Context, version uint64) {
	mayPropose := s.Ledgers.LedgerLog.IsLeader()
	for s.Ledgers.Ledger.MarkedView() < version {
		if mayPropose && s.usesViewMarkers() {
			err := s.propose(ctx, commit.MarkView{Number: s.Variables.WantedMark()})
			if err == nil {
				return
			}
		}
		if !backoff.Sleep(ctx, viewMarkerDelay) {
			return
		}

		s.Self.Views.Lull.Await(ctx.Done())
		mayPropose = true
	}
}

// usesViewMarkers reports whether every silo that reads ledger 0 supports view markers.
func (s *Keeper) usesViewMarkers() bool {
	return s.Membership.Format() >= commit.MarkFormat || s.Ledgers.Ledger.MarkedView() > 0
}

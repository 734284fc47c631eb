package identity

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
)

// This file detects that a store is permanently excluded (dismissed, in exported names): it can never be a member again. Package
// silo waits on Dismissed, during startup and afterwards, and then ends the silo with the error that Dismissal returns.

// Dismissed returns a channel that is closed when the store has been permanently removed from the membership log, or is an old
// copy.
func (s *Self) Dismissed() <-chan struct{} { return s.excluded }

// Dismissal returns the reason why Dismissed is closed.
func (s *Self) Dismissal() error {
	if err := s.Store.OldCopy(); err != nil {
		return err
	}
	return &consensus.StoreRemoved{StoreID: string(s.ID), ClusterID: s.Cluster()}
}

// Dismiss closes Dismissed.
func (s *Self) Dismiss() { s.excludeOnce.Do(func() { close(s.excluded) }) }

// watchCopy ends the incarnation if this directory turns out to be an older or second copy.
func (s *Self) watchCopy() {
	select {
	case <-s.Store.Outdated(): // another silo has refused this directory as such a copy
		s.Dismiss()
	case <-s.life.Done():
	}
}

// WatchDismissal excludes the store once the membership log has removed it. Ledger 0 removes the store afterwards, and may need
// the store's vote to do so. So WatchDismissal first waits for the ledger, for at most exclusionTimeout.
func (s *Self) WatchDismissal(membershipLog, ledger *consensus.Group) {
	AwaitRemoval(s.life.Context(), membershipLog)
	bounded, cancel := context.WithTimeout(s.life.Context(), exclusionTimeout)
	defer cancel()

	AwaitRemoval(bounded, ledger)
	if s.life.Err() == nil {
		s.Dismiss()
	}
}

// AwaitRemoval waits until this store is no longer a member of the group, or until ctx ends.
func AwaitRemoval(ctx context.Context, group *consensus.Group) {
	for {
		members, changed := group.Members()
		if members.Self == consensus.Removed {
			return
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// exclusionTimeout is longer than the ledger needs to follow the membership log: one lease duration, plus a few checks of its
// voters.
const exclusionTimeout = 10 * time.Second

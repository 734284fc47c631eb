package identity

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
)

// This file notices that a store can never be a member again. Package silo waits on Dismissed, during the start and
// afterwards, and then ends the silo with the error of Dismissal.

// Dismissed is closed when the store is no member of the log any more, for good, or is an old copy.
func (s *Self) Dismissed() <-chan struct{} { return s.dismissed }

// Dismissal says why Dismissed is closed.
func (s *Self) Dismissal() error {
	if err := s.Store.OldCopy(); err != nil {
		return err
	}
	return &consensus.StoreRemoved{StoreID: string(s.ID), ClusterID: s.Cluster()}
}

// Dismiss closes Dismissed.
func (s *Self) Dismiss() { s.dismissing.Do(func() { close(s.dismissed) }) }

// watchCopy ends the incarnation where this directory turns out to be an older or second copy.
func (s *Self) watchCopy() {
	select {
	case <-s.Store.Outdated():
		s.Dismiss()
	case <-s.life.Done():
	}
}

// WatchDismissal dismisses the store when the membership log has removed it. Ledger 0 removes it afterwards, and may need
// its vote for that. So it first waits for the ledger, for dismissalTime at most.
func (s *Self) WatchDismissal(membershipLog, ledger *consensus.Group) {
	AwaitRemoval(s.life.Context(), membershipLog)
	bounded, cancel := context.WithTimeout(s.life.Context(), dismissalTime)
	defer cancel()

	AwaitRemoval(bounded, ledger)
	if s.life.Err() == nil {
		s.Dismiss()
	}
}

// AwaitRemoval waits until this store is no member of a group any more, or for ctx.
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

// dismissalTime is longer than the ledger takes to follow: a lease, and a few looks at who votes.
const dismissalTime = 10 * time.Second

package identity

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/consensus"
)

// Dismissed is closed when the store is no member of the log any more, for good, or is an old copy.
func (s *Self) Dismissed() <-chan struct{} { return s.dismissed }

// Dismissal says why Dismissed is closed.
func (s *Self) Dismissal() error {
	if err := s.Store.OldCopy(); err != nil {
		return err
	}
	return &consensus.StoreRemoved{StoreID: string(s.ID), ClusterID: s.Cluster()}
}

// Dismiss says that the store is none of the cluster's.
func (s *Self) Dismiss() { s.dismissing.Do(func() { close(s.dismissed) }) }

// watchCopy ends the run where this directory turns out to be an older or second copy.
func (s *Self) watchCopy() {
	select {
	case <-s.Store.Outdated():
		s.Dismiss()
	case <-s.life.Done():
	}
}

// WatchDismissal waits until this store is none of the cluster's any more. The ledger follows the views; until
// then the vote of this store may be needed there to let it go, so it waits for that, for a while.
func (s *Self) WatchDismissal(council, ledger *consensus.Group) {
	AwaitRemoval(s.life.Context(), council)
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

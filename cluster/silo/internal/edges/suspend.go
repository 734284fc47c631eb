package edges

import (
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
)

// The commands that revoke sessions (revoke.go) skip a silo that the others have declared dead, which they do only after its
// lease has expired. So a silo without a lease may have missed a revocation. It still serves its sessions from what it has,
// because variables work without a majority. But it must not pass on what the others have written since, and the ledger can
// deliver that before the silo learns of its removal. The other silos refuse its calls and reads themselves: see
// view.Holder.WasRemoved.

const (
	// maxLeaseWait is how long changes from the ledger wait for a lease. After an election the ledger may resume a moment before
	// the leases do, which should end no sessions.
	maxLeaseWait      = time.Second
	leasePollInterval = 10 * time.Millisecond
)

// FollowLedger makes the sessions react to the entries of ledger 0 until the incarnation ends. It returns immediately.
func (s *Edges) FollowLedger() {
	isLinked := s.followRegions()

	s.Hosts.Ledgers.FSM.Watch(func(deltas []variablehost.Delta, snapshot bool) {
		if len(deltas) > 0 || snapshot {
			s.suspendWithoutLease()
		}
		if isLinked {
			s.onApply(deltas, snapshot)
		}
	})
}

// suspendWithoutLease suspends the sessions, unless the silo has a lease or gets one soon.
func (s *Edges) suspendWithoutLease() {
	if !s.mayHaveMissedCommands() {
		return
	}

	if s.Sessions() > 0 && !s.isSuspended() {
		if s.awaitLease() {
			return
		}
		s.Self.Log.Warn("this silo has no lease and may have missed revocations, so it ends its sessions, and refuses new ones until it has a lease")
	}

	s.Suspend()
}

// awaitLease reports whether the silo gets a lease within maxLeaseWait, or turns out to need none.
func (s *Edges) awaitLease() bool {
	deadline := time.Now().Add(maxLeaseWait)
	for s.mayHaveMissedCommands() {
		if s.Membership.WasRemoved() || time.Now().After(deadline) || !backoff.Sleep(s.Hosts.Life.Context(), leasePollInterval) {
			return false
		}
	}

	return true
}

// mayHaveMissedCommands is false for a silo that has left the membership, which drains its sessions instead.
func (s *Edges) mayHaveMissedCommands() bool {
	return !s.Membership.Standing().Leased(s.Membership.Now()) && !s.Membership.HasLeft()
}

// Suspend ends all sessions, requests of the dashboard's users, and downloads by signed URL. No session begins until the
// incarnation has a lease again.
func (s *Edges) Suspend() {
	now := s.Membership.Now()
	s.suspendedAt.Store(&now)

	s.revocableRequests.interrupt()
	if host := s.Present(); host != nil {
		host.Disconnect()
	}
}

// isSuspended is true until the incarnation has a lease that covers the last Suspend, which proves that it was alive then.
func (s *Edges) isSuspended() bool {
	at := s.suspendedAt.Load()
	return at != nil && !s.Membership.Standing().Leased(*at)
}

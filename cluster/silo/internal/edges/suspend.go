package edges

import (
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
)

// Orders skip a silo that the others have declared dead, which they do only after its lease has expired. So a silo without a
// lease may have missed a revocation. It still serves its sessions from what it has, because variables work without a majority.
// But it must not pass on what the others have written since, and the ledger can deliver that before the silo learns of its
// removal.

// leasePollInterval is how often a silo with suspended sessions checks whether it has a lease again.
const leasePollInterval = 50 * time.Millisecond

// FollowLedger makes the sessions react to the entries of ledger 0 until the incarnation ends. It returns immediately.
func (s *Edges) FollowLedger() {
	isLinked := s.followRegions()

	s.Hosts.Ledgers.FSM.Watch(func(deltas []variablehost.Delta, snapshot bool) {
		// A silo that has left the membership drains its sessions instead.
		if (len(deltas) > 0 || snapshot) && !s.hasLease() && !s.Membership.HasLeft() {
			s.Suspend()
		}
		if isLinked {
			s.onApply(deltas, snapshot)
		}
	})
}

// Suspend ends all sessions and transfers. No session begins until the incarnation has a lease again.
func (s *Edges) Suspend() {
	s.mu.Lock()
	wasSuspended := s.suspended.Swap(true)
	host := s.host
	s.mu.Unlock()

	s.transfers.interrupt()
	if host != nil {
		host.Disconnect()
	}

	if !wasSuspended {
		s.Hosts.Life.Go(s.resumeWithLease)
	}
}

// resumeWithLease waits for a lease, and ends the suspension. An incarnation that was removed never gets another lease.
func (s *Edges) resumeWithLease() {
	for backoff.Sleep(s.Hosts.Life.Context(), leasePollInterval) {
		// The lock keeps a lease that expires meanwhile from ending the next suspension.
		s.mu.Lock()
		hasLease := s.hasLease()
		s.suspended.Store(!hasLease)
		s.mu.Unlock()

		if hasLease {
			return
		}
	}
}

func (s *Edges) hasLease() bool { return s.Membership.Standing().Leased(s.Membership.Now()) }

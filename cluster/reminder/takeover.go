package reminder

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// The previous holder of a slot, the silo that served it, writes its progress (which ticks were delivered) to the ledger, and then
// releases the slot in the membership. The ledger and the membership are separate Raft logs, so a silo can gain a slot before its
// replica of the ledger has that progress. It would then repeat the last ticks.

const (
	// HandoverTimeout is how long each of the two holders of a moving slot waits for the ledger. After that, ticks may be repeated.
	HandoverTimeout = 5 * time.Second
	// HandoverBackoff is how long a holder skips that wait after it has timed out. The ledger probably has no majority.
	HandoverBackoff = 30 * time.Second
)

// takeover is what the loop remembers of its last wait for the progress of new slots.
type takeover struct {
	view     uint64    // the replica has the progress of all slots that were gained up to this view
	failedAt time.Time // when a wait last timed out
}

// awaitProgress waits until this silo's replica has what the previous holder of a slot has written. It asks the leader at most
// once per membership. The progress is not read at the leader, because it could then name reminders that the
// replica does not have yet. Only the loop calls it, without s.mu.
func (s *Service) awaitProgress(g view.Grant) {
	current := s.View()
	if s.Applied == nil || current == s.takeover.view || s.knowsSlot(g) {
		return
	}
	if time.Since(s.takeover.failedAt) < HandoverBackoff {
		return
	}

	ctx, cancel := context.WithTimeout(s.lifetime, HandoverTimeout)
	defer cancel()

	pos, err := s.leaderPosition(ctx)
	if err == nil {
		err = s.Applied(ctx, pos)
	}
	if err != nil {
		s.takeover.failedAt = time.Now()
		return
	}

	s.takeover.view = current
}

// knowsSlot reports whether the progress of a slot has been read under the fencing token of g.
func (s *Service) knowsSlot(g view.Grant) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	known := s.slots[slotKey{g.Kind, g.Slot}]

	return known != nil && known.token == g.Token
}

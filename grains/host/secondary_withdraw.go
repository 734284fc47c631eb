package host

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// While the delivery of a reminder tick or a durable call asks the ledger whether that work is still stored, the secondary
// activation (secondary.go) can withdraw the work, that is, remove it, and answer its caller. The ledger's answer is then out of
// date when it arrives, by seconds if this silo's replica lags.

var errBeingWithdrawn = errors.New("a transaction is withdrawing it")

// isWorkStored reports whether the work of a delivery is still stored at its grain (b.Keeper). Unlike Work.Kept, it also sees the
// changes that the secondary activation makes while the query runs.
func isWorkStored(ctx context.Context, a *activation, b wire.Background) (bool, error) {
	exists, err := a.host.Work.Kept(ctx, b)
	if !exists || err != nil || b.Keeper != a.id() {
		return exists, err
	}

	a.scheduler.lock()
	secondaryAct := a.scheduler.secondary
	a.scheduler.unlock()

	switch {
	case secondaryAct == nil || !lacksReminder(secondaryAct, b.ID):
		return true, nil
	case !secondaryAct.isIdle():
		return false, errBeingWithdrawn
	}

	// The secondary activation's copy may also be older than the work, so ask again.
	return a.host.Work.Kept(ctx, b)
}

// lacksReminder reports whether the secondary activation has a copy or an uncommitted draft of the reminders that lacks the
// reminder with this id.
func lacksReminder(s *secondary, id uint64) bool {
	s.scheduler.lock()
	defer s.scheduler.unlock()

	reminders := s.states.find(wire.ReminderState)
	if reminders == nil {
		return false
	}

	_, loaded := reminders.versions.Current()
	if !loaded {
		return reminders.versions.Tentative() // the outcome of a submitted change is not known yet
	}

	return !wire.Reminds(reminders.Cell, id)
}

package host

import (
	"context"
	"errors"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// While a try asks the ledger whether its work is still wanted, the secondary activation can withdraw that work and answer its
// caller. The ledger's answer is then out of date when it arrives, by seconds if this silo's replica lags.

var errBeingWithdrawn = errors.New("a transaction is withdrawing it")

// isWorkKept is Work.Kept, except that it also sees what the secondary activation has done until it returns.
func isWorkKept(ctx context.Context, a *activation, b wire.Background) (bool, error) {
	kept, err := a.host.Work.Kept(ctx, b)
	if !kept || err != nil || b.Keeper != a.id() {
		return kept, err
	}

	a.gate.lock()
	second := a.gate.secondary
	a.gate.unlock()

	switch {
	case second == nil || !lacksReminder(second, b.ID):
		return true, nil
	case !second.isIdle():
		return false, errBeingWithdrawn
	}

	// Its copy may also be older than the work.
	return a.host.Work.Kept(ctx, b)
}

// lacksReminder reports whether the secondary activation has a copy of the reminders, or a draft, without the one with that ID.
func lacksReminder(s *secondary, id uint64) bool {
	s.gate.lock()
	defer s.gate.unlock()

	reminders := s.states.find(wire.ReminderState)
	if reminders == nil {
		return false
	}

	_, loaded := reminders.versions.Current()
	if !loaded {
		return reminders.versions.Tentative()
	}

	return !wire.Reminds(reminders.Cell, id)
}

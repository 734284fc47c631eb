package reminder

import (
	"context"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The reminder of a grain that is always active is a one-shot reminder that is never removed from the ledger. So each silo that
// takes over the slot finds it overdue, and activates the grain by delivering it. The reminder's entry then stays in memory,
// outside of its queue, until the grain host reports that the activation has ended. Nothing is polled or written meanwhile.

// reactivationDelay is the wait before a grain is activated again. It keeps a grain that deactivates itself from causing a busy
// loop.
const reactivationDelay = time.Second

// alwaysActive holds the entries of always-active grains. The host looks up every grain that it is about to deactivate, so these
// entries have a lock of their own, which is taken after Service.mu.
type alwaysActive struct {
	mu      sync.Mutex
	entries map[wire.ID]*entry
}

func (a *alwaysActive) find(grain wire.ID) *entry {
	a.mu.Lock()
	defer a.mu.Unlock()

	return a.entries[grain]
}

func (a *alwaysActive) add(e *entry) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if a.entries == nil {
		a.entries = map[wire.ID]*entry{}
	}
	a.entries[e.grain] = e
}

// remove does nothing if e is not the entry of an always-active grain.
func (a *alwaysActive) remove(e *entry) {
	if !e.IsAlwaysActive() {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	if a.entries[e.grain] == e {
		delete(a.entries, e.grain)
	}
}

// IsAlwaysActive reports whether this silo has to keep a grain active.
func (s *Service) IsAlwaysActive(grain wire.ID) bool { return s.alwaysActive.find(grain) != nil }

// Deactivated activates a grain again if it is always active. The host calls it after each activation has ended.
func (s *Service) Deactivated(grain wire.ID) {
	if !s.IsAlwaysActive(grain) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	switch e := s.alwaysActive.find(grain); {
	case e == nil:
	case e.busy: // the tick may have run in the activation that has ended
		e.deactivated = true
	case e.heapIndex < 0:
		s.scheduleActivation(e, reactivationDelay)
		s.changes.wake()
	}
}

// scheduleActivation queues the tick that activates the grain, to be due after delay. s.mu is held.
func (s *Service) scheduleActivation(e *entry, delay time.Duration) {
	e.deactivated = false
	e.due = time.Now().Add(delay)
	s.enqueue(e, e.due)
}

// finishActivation updates the entry after its tick has succeeded. s.mu is held.
func (s *Service) finishActivation(e *entry) {
	e.due = time.Time{}
	if e.deactivated {
		s.scheduleActivation(e, reactivationDelay)
	}
}

// shouldActivate asks the ledger whether the reminder is still stored. For other ticks the host does that, but only after it has
// activated the grain. Here, that order would reactivate a grain that has just stopped being always active and was deactivated,
// or that was erased.
func (s *Service) shouldActivate(e *entry) (bool, error) {
	if !s.mayAttempt(e) {
		return false, errSlotMoved
	}

	ctx, cancel := context.WithTimeout(s.lifetime, maxBackoff)
	defer cancel()

	// Keeper is the grain that stores the reminder.
	isStored, err := s.Kept(ctx, wire.Background{Keeper: e.grain, ID: e.ID})
	if err != nil {
		detail := "cannot check in the ledger whether the grain is still always active: " + err.Error()
		return false, &wire.CallError{To: e.grain, Method: e.Name, Cause: wire.ErrNotExecuted, Detail: detail}
	}

	return isStored, nil
}

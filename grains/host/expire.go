package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

var _ wire.ReminderWriter = (*activation)(nil)

// WriteReminders implements wire.ReminderWriter.
func (a *activation) WriteReminders(ctx context.Context, s wire.Saved, change func(wire.Reminders) (wire.Reminders, error)) error {
	if err := a.maySave(ctx, s); err != nil {
		return err
	}
	defer a.unloadReminders()
	err := a.host.Blocks.Swap(ctx, commit.StateKey{Grain: a.id(), State: wire.ReminderState}, func(stored []byte) ([]byte, error) {
		all, err := wire.ReminderCodec.Decode(stored)
		if err == nil {
			all, err = change(all)
		}
		// If the grain is still here, the next activation has not written what was read.
		return wire.ReminderCodec.Append(nil, all), a.afterWait(ctx, err)
	})
	if err != nil {
		err = fmt.Errorf("the expiry of state %s of %s: %w", s.Name(), a.id(), err)
	}
	return a.afterWait(ctx, err)
}

// Restored implements wire.ReminderWriter.
func (a *activation) Restored() time.Time {
	if a.host.Restored == nil {
		return time.Time{}
	}
	return a.host.Restored(a.id().Kind())
}

var errHasExpiry = errors.New("the value has its reminder")

// SetExpiry gives a value the reminder that deletes it at a time. Without replace, one stays that fits that time.
func (h *Host) SetExpiry(ctx context.Context, id wire.ID, s wire.Store, end time.Time, replace bool) error {
	defer h.UnloadReminders(id)
	err := h.Blocks.Swap(ctx, commit.StateKey{Grain: id, State: wire.ReminderState}, func(stored []byte) ([]byte, error) {
		all, err := wire.ReminderCodec.Decode(stored)
		if err != nil {
			return nil, err
		}
		all, changed := s.WithExpiry(all, end, replace)
		if !changed {
			return nil, errHasExpiry
		}
		return wire.ReminderCodec.Append(nil, all), nil
	})
	if errors.Is(err, errHasExpiry) {
		return nil
	}
	return err
}

// UnloadReminders has an active grain load its reminders anew, unless a block uses them.
func (h *Host) UnloadReminders(id wire.ID) {
	s, hash := h.shard(id)
	s.mu.Lock()
	a := s.find(hash, id)
	s.mu.Unlock()
	if a != nil {
		a.unloadReminders()
	}
}

// unloadReminders saves the next block an attempt with an old copy of the reminders.
func (a *activation) unloadReminders() {
	a.lock()
	defer a.unlock()
	_, locked := a.turnstile.Held()
	for _, c := range a.cells {
		if c.key.State == wire.ReminderState && !locked && !c.versions.Tentative() {
			c.versions.Unknown()
		}
	}
}

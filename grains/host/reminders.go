package host

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A grain's reminders and durable calls are one transactional state, wire.ReminderState. This file has the methods that package
// wire calls for them, and the writes that replace that state by compare-and-swap, outside of transactions. Those writes set the
// reminders that delete a value of durable state when its time to live is over.
//
// Coordinator.Swap changes the record in the ledger directly, bypassing the activation's in-memory copy (a cell). So each such
// write is followed by unloadReminders, which makes the next transaction load the record again. If the cell stays stale because a
// transaction is using it, the ledger refuses the transactions that have read it.

var _ wire.ReminderWriter = (*activation)(nil)

// WriteReminders implements wire.ReminderWriter.
func (a *activation) WriteReminders(ctx context.Context, s wire.Saved, change func(wire.Reminders) (wire.Reminders, error)) error {
	if err := a.maySave(ctx, s); err != nil {
		return err
	}
	defer a.states.unloadReminders(&a.scheduler)

	err := a.host.Blocks.Swap(ctx, commit.StateKey{Grain: a.id(), State: wire.ReminderState}, func(stored []byte) ([]byte, error) {
		reminders, err := wire.ReminderCodec.Decode(stored)
		if err == nil {
			reminders, err = change(reminders)
		}

		// afterWait checks the ownership of the grain after the read. If this silo still has the grain, no later activation has
		// written the record.
		return wire.ReminderCodec.Append(nil, reminders), a.afterWait(ctx, err)
	})
	if err != nil {
		err = fmt.Errorf("the expiry of state %s of %s: %w", s.Name(), a.id(), err)
	}

	return a.afterWait(ctx, err)
}

// keepTurnForReminders runs before a transaction in which t uses only its grain's reminders. Wound-wait would make the method
// yield its turn for any older transaction that waits here. That is unnecessary once no other attempt has the lock, because
// none can take it during the turn. So this function waits for the lock's holder, and then exempts t from wounds. If the holder
// needs the turn itself, or is slow, t has to yield like any other turn that begins a transaction.
func (a *activation) keepTurnForReminders(ctx context.Context, t *turn) {
	if t.isHook() || t.isSingleTxn() || t.traits&reentrant != 0 || wire.IsAboutReminders(t.method) {
		return
	}

	sched := &a.scheduler
	sched.lock()
	defer sched.unlock()

	if a.remindersAreBusy() {
		sched.waitWhile(ctx, slowTurn, func() bool { return a.remindersAreBusy() && !sched.holderWaits() })
	}
	if !a.remindersAreBusy() {
		t.flags.set(keepsTurn)
	}
}

// remindersAreBusy reports whether a transaction that uses the reminders could have to wait for another. The scheduler is locked.
func (a *activation) remindersAreBusy() bool {
	_, locked := a.scheduler.turnstile.Held() // whether an attempt has the lock of the transactional state
	reminders := a.states.find(wire.ReminderState)

	return locked || reminders != nil && reminders.versions.Tentative()
}

// holderWaits reports whether an attempt that has the lock, or has released it early (Passed), waits for the turn. The scheduler
// is locked.
func (sched *scheduler) holderWaits() bool {
	holder, _ := sched.turnstile.Held()
	for _, w := range sched.waiting {
		if w.branch != nil && (w.branch.Holder.Attempt == holder.Attempt || sched.turnstile.Passed(w.branch.Holder.Attempt)) {
			return true
		}
	}

	return false
}

// reminderUse identifies the use of one activation's reminders by one attempt. The lock of the state already serializes different
// attempts.
type reminderUse struct {
	activation *activation
	attempt    commit.Attempt
}

// LockReminders serializes the durable calls, events and reminders of one attempt. They all update the same state, which is not safe
// for concurrent use.
func (a *activation) LockReminders(ctx context.Context) (unlock func()) {
	branch := link.BranchOf(wire.BlockOf(ctx))
	if branch == nil {
		return func() {}
	}

	use := reminderUse{a, branch.Holder.Attempt}
	released := make(chan struct{})
	for {
		other, isTaken := a.host.reminderUses.LoadOrStore(use, released)
		if !isTaken {
			break
		}
		<-other.(chan struct{})
	}

	return func() {
		a.host.reminderUses.Delete(use)
		close(released)
	}
}

// Restored implements wire.ReminderWriter. It returns when the cluster was restored from a backup: see Config.Restored.
func (a *activation) Restored() time.Time {
	if a.host.Restored == nil {
		return time.Time{}
	}
	return a.host.Restored(a.id().Kind())
}

// Finished implements wire.ReminderKeeper. It reports whether r needs no more delivery.
func (a *activation) Finished(r wire.Reminder) bool {
	return a.host.Work != nil && a.host.Work.Finished(a.id(), r.ID)
}

// Takes implements wire.ReminderKeeper: it returns an error if r cannot be stored in addition to reminders. All reminders of a
// grain must fit one message, or no other silo could load them.
func (a *activation) Takes(reminders wire.Reminders, r wire.Reminder) error {
	if wire.NamesOtherKind(r.Args) && a.host.Format != nil && a.host.Format() < view.CausalFormat {
		return fmt.Errorf("the call of %s is not stored, because it has a reference to a grain of another kind than the declared one, "+
			"and a silo runs a release that cannot read that. Finish the upgrade: %w", r.Name, wire.ErrIncompatible)
	}
	if (r.IsDelayed() || r.IsAlwaysActive()) && a.host.Format != nil && a.host.Format() < view.CausalFormat {
		return wire.ErrUpgradeUnfinished
	}

	return reminders.Admit(a, a.id(), r, a.host.Limit-2*loadOverhead)
}

// Schedulable implements wire.Activation.
func (a *activation) Schedulable(s wire.Schedule) error {
	if a.host.Schedulable == nil {
		return wire.ErrUnsupported
	}
	return a.host.Schedulable(s)
}

var errHasExpiry = errors.New("the value has its reminder")

// SetExpiry gives a value the reminder that deletes it at expiresAt. Unless replace is set, an existing reminder that fits that
// time is kept.
func (h *Host) SetExpiry(ctx context.Context, id wire.ID, s wire.Store, expiresAt time.Time, replace bool) error {
	defer h.UnloadReminders(id)

	err := h.Blocks.Swap(ctx, commit.StateKey{Grain: id, State: wire.ReminderState}, func(stored []byte) ([]byte, error) {
		reminders, err := wire.ReminderCodec.Decode(stored)
		if err != nil {
			return nil, err
		}

		reminders, changed := s.WithExpiry(reminders, expiresAt, replace)
		if !changed {
			return nil, errHasExpiry
		}

		return wire.ReminderCodec.Append(nil, reminders), nil
	})
	if errors.Is(err, errHasExpiry) {
		return nil
	}

	return err
}

// UnloadReminders makes an active grain reload its reminders, unless a transaction is using them.
func (h *Host) UnloadReminders(id wire.ID) {
	if a := h.table.find(id); a != nil {
		a.states.unloadReminders(&a.scheduler)
	}
}

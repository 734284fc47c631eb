package reminder

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A transaction may commit any time after it has set a recurring reminder. By then, silos that have never seen the reminder may
// have moved the slot's progress past its first ticks. So the transaction stores the reminder as unconfirmed, and a progress record
// covers such a reminder only through an exception. Its first tick represents all ticks that were due so far. After that tick,
// this file rewrites the reminder as confirmed. The service's loop calls confirm twice a second.
//
// A slot's progress record says up to when its ticks were delivered, and an exception there gives one reminder a time of its own.
// A grain's record is its stored list of reminders. s.Blocks is the transaction coordinator, and s.source reads from the ledger.

// isUnconfirmed reports whether r is flagged as unconfirmed. A reminder has no arguments, so its Args serve as the flag.
func isUnconfirmed(r wire.Reminder) bool { return !r.Post && len(r.Args) > 0 }

// confirm starts a goroutine that confirms the reminders which have ticked, unless one is already running. Their entries stay
// unconfirmed until a change notification brings the new record, because the source may lag.
func (s *Service) confirm() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.toConfirm) == 0 || !s.confirming.CompareAndSwap(false, true) {
		return
	}

	byLedger := map[int]map[wire.ID][]*entry{}
	for e := range s.toConfirm {
		n := s.Blocks.KeeperOf(e.grain) // the ledger that stores the grain's reminders
		if byLedger[n] == nil {
			byLedger[n] = map[wire.ID][]*entry{}
		}
		byLedger[n][e.grain] = append(byLedger[n][e.grain], e)
	}

	s.running.Go(func() {
		defer s.confirming.Store(false)

		for _, grains := range byLedger {
			faults.Pause("reminders/ticked-before-confirmation")
			// After an error, the rest is confirmed by the next call of confirm. Progress writes and reads already report a
			// failing ledger.
			_ = s.confirmIn(slices.Collect(maps.Keys(grains)), grains)
		}
	})
}

// confirmIn confirms the entries of some grains of one ledger. It halves a batch that is too large, or in which a record has
// changed. A grain whose record keeps changing is left until its next tick, which adds it to toConfirm again.
func (s *Service) confirmIn(batch []wire.ID, ticked map[wire.ID][]*entry) error {
	err := wire.ErrTooLarge
	if len(batch) <= slotsPerWrite {
		err = s.writeConfirmed(batch, ticked)
	}

	if err != nil && !errors.Is(err, txnhost.ErrStale) && !errors.Is(err, wire.ErrTooLarge) {
		return err
	}

	if half := len(batch) / 2; err != nil && half > 0 {
		if err := s.confirmIn(batch[:half], ticked); err != nil {
			return err
		}
		return s.confirmIn(batch[half:], ticked)
	}

	for _, id := range batch {
		s.Rewritten(id) // tells the grain host that the record was changed outside the grain
		s.mu.Lock()
		for _, e := range ticked[id] {
			delete(s.toConfirm, e)
		}
		s.mu.Unlock()
	}

	return nil
}

// writeConfirmed changes the records of a batch in one write.
func (s *Service) writeConfirmed(batch []wire.ID, ticked map[wire.ID][]*entry) error {
	ctx, cancel := context.WithTimeout(s.lifetime, maxBackoff)
	defer cancel()

	if id := batch[0]; len(batch) == 1 {
		return s.rewrite(ctx, id, func(all wire.Reminders) (wire.Reminders, bool) { return all, markConfirmed(all, ticked[id]) })
	}

	var reads []commit.Read
	var writes []commit.Write
	size := 0
	s.source.prefetch(batch)

	for _, id := range batch {
		version, value, err := s.source.load(ctx, id)
		if err != nil {
			return err
		}

		size += 2*len(id.String()) + len(value)
		if size > bytesPerWrite {
			return wire.ErrTooLarge
		}

		if all, err := wire.ReminderCodec.Decode(value); err == nil && markConfirmed(all, ticked[id]) {
			reads = append(reads, commit.Read{Key: remindersOf(id), Version: version})
			writes = append(writes, commit.Write{Key: remindersOf(id), Value: wire.ReminderCodec.Append(nil, all)})
		}
	}

	if len(writes) == 0 {
		return nil
	}

	_, err := s.Blocks.Write(ctx, reads, writes)
	return err
}

// markConfirmed clears the flag of those reminders in all that have an entry in ticked.
func markConfirmed(all wire.Reminders, ticked []*entry) (changed bool) {
	for i, r := range all {
		if isUnconfirmed(r) && slices.ContainsFunc(ticked, func(e *entry) bool { return e.ID == r.ID }) {
			all[i].Args = nil
			changed = true
		}
	}

	return changed
}

// updateConfirmed clears the entry's unconfirmed flag, unless the grain's stored reminders still have it. s.mu is held.
func (s *Service) updateConfirmed(e *entry, stored wire.Reminders) {
	if e.unconfirmed && !slices.ContainsFunc(stored, func(r wire.Reminder) bool { return r.ID == e.ID && isUnconfirmed(r) }) {
		e.unconfirmed = false
		delete(s.toConfirm, e)
	}
}

package reminder

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file writes the progress of slots to the ledger, so that the next silo to serve a slot (its next holder) neither repeats
// nor skips ticks. The service's loop does so twice a second for the slots that have changed, Settle before slots move, and Stop
// at the end. Each write is a compare-and-swap on the version that this silo knows. After a failure, the version is read again and
// the slot stays dirty.
//
// The progress records which ticks were delivered, with watermarks for parts of an index (progress.go). A slot is frozen when this
// silo loses it, which fixes its progress, and is partial while its reminders are still being loaded (slot.go). Service.Holds
// returns a slot's fencing token, and s.Blocks is the transaction coordinator.

// progressWrite is the encoded progress of a slot, ready to be written.
type progressWrite struct {
	slot  *slot
	key   commit.StateKey
	value []byte
}

// collectProgress returns a write for each slot whose progress has changed. It freezes the slots that this silo has lost, and
// forgets them later.
func (s *Service) collectProgress() (writes []progressWrite) {
	now := time.Now()
	s.mu.Lock()
	for key, sl := range s.slots {
		if g, ok := s.Holds(sl.grain); !ok || g.Token != sl.token { // the slot has moved: another silo has newer information, or soon will
			sl.freeze(now)
			if now.Sub(sl.frozenAt) > forgetAfter {
				faults.Probe("reminders/lost-slot-forgotten")
				delete(s.slots, key)
			}

			continue
		}

		if sl.hasWatermarks && len(sl.baseProgress(now).watermarks) == 0 { // stored watermarks contain keys of grains, so they are removed as soon as possible
			sl.dirty = true
		}

		if !sl.dirty || sl.frozen != nil {
			continue
		}

		p := sl.progressToStore(now)
		sl.dirty, sl.hasWatermarks = sl.partial, len(p.watermarks) > 0 // a partial slot gets a shorter record once it is complete
		writes = append(writes, progressWrite{sl, progressKey(key), p.append(nil)})
	}
	s.mu.Unlock()

	return writes
}

// Settle writes the progress of a kind's slots that are about to move to another silo, so that their next holder continues from
// there. It then removes the finished work of their grains, which that holder would repeat.
func (s *Service) Settle(ctx context.Context, kind string, slots []int) {
	defer s.sweepLeaving(ctx, func(grain wire.ID) bool {
		g, _ := s.Holds(grain) // false by now, because the slots take no new calls, but g still names the slot
		return grain.Kind() == kind && slices.Contains(slots, g.Slot)
	})

	var writes []progressWrite
	s.mu.Lock()
	for _, n := range slots {
		key := slotKey{kind, n}
		if sl := s.slots[key]; sl != nil {
			sl.freeze(time.Now())
			writes = append(writes, progressWrite{sl, progressKey(key), sl.frozen.append(nil)})
			delete(s.slots, key)
		}
	}
	s.mu.Unlock()

	for range 3 { // a write by the loop may be in flight, and change the version first
		writes = s.writeProgress(ctx, writes)
		if len(writes) == 0 {
			return
		}
	}
}

// writeProgress performs the pending writes, and returns those that failed.
func (s *Service) writeProgress(ctx context.Context, pending []progressWrite) (failed []progressWrite) {
	if s.Ledger.Halted() != nil { // a halted ledger cannot be read, and a reminder that was not read would count as delivered
		return pending
	}

	for len(pending) > 0 {
		batch := nextBatch(pending)
		pending = pending[len(batch):]
		reads := make([]commit.Read, len(batch))
		writes := make([]commit.Write, len(batch))

		s.mu.Lock()
		for i, n := range batch {
			reads[i] = commit.Read{Key: n.key, Version: n.slot.version}
			writes[i] = commit.Write{Key: n.key, Value: n.value}
		}
		s.mu.Unlock()

		version, err := s.Blocks.Write(ctx, reads, writes)
		s.progressFailures.NoteFor(err, time.Minute)
		s.mu.Lock()
		for _, n := range batch {
			n.slot.version = version
			if err != nil {
				n.slot.dirty = true
			}
		}
		s.mu.Unlock()

		if err == nil {
			continue
		}

		failed = append(failed, batch...)
		for _, n := range batch {
			if ctx.Err() == nil {
				s.reloadVersion(ctx, n.slot, n.key)
			}
		}
	}

	return failed
}

// reloadVersion reads the current version of a slot's progress from the ledger, after a failed write.
func (s *Service) reloadVersion(ctx context.Context, sl *slot, key commit.StateKey) {
	version, _, err := s.Blocks.Load(ctx, key)
	if err != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	sl.version = version
}

// nextBatch returns the first writes that fit into one entry of the ledger's log, and at least one.
func nextBatch(writes []progressWrite) []progressWrite {
	size := 0
	for i, n := range writes {
		size += len(n.value)
		if i == slotsPerWrite || i > 0 && size > bytesPerWrite {
			return writes[:i]
		}
	}

	return writes
}

package reminder

import (
	"context"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file writes the progress of slots to the ledger, so that the next holder of a slot neither repeats nor skips ticks.
// The service's loop does so twice a second for the slots that have changed, Settle before slots move, and Stop at the end.
// Each write is a compare-and-swap on the version that this silo knows. After a failure, the version is read again and the
// slot stays dirty.

// note is the encoded progress of a slot, ready to be written.
type note struct {
	slot  *slot
	key   commit.StateKey
	value []byte
}

// notes returns a note for each slot whose progress has changed. It freezes the slots that this silo has lost, and forgets
// them later.
func (s *Service) notes() (notes []note) {
	now := time.Now()
	s.mu.Lock()
	for at, o := range s.slots {
		if g, ok := s.Holds(o.grain); !ok || g.Token != o.token { // another silo knows more now, or soon
			o.freeze(now)
			if now.Sub(o.frozenAt) > forgetAfter {
				faults.Probe("reminders/lost-slot-forgotten")
				delete(s.slots, at)
			}

			continue
		}

		if o.claiming && len(o.claimed(now).claims) == 0 { // stored claims have keys of grains, so they go as soon as they can
			o.dirty = true
		}

		if !o.dirty || o.frozen != nil {
			continue
		}

		p := o.undelivered(now)
		o.dirty, o.claiming = o.partial, len(p.claims) > 0 // a partial slot gets a shorter note once it is complete
		notes = append(notes, note{o, progressKey(at), p.append(nil)})
	}
	s.mu.Unlock()

	return notes
}

// Settle notes what was delivered of slots of a kind that are about to be given away: their next holder goes on from there.
// It then removes the finished work of their grains, which that holder would repeat.
func (s *Service) Settle(ctx context.Context, kind string, slots []int) {
	defer s.handOver(ctx, func(grain wire.ID) bool {
		g, _ := s.Holds(grain) // false by now, because the slots take no new calls, but g still names the slot
		return grain.Kind() == kind && slices.Contains(slots, g.Slot)
	})

	var notes []note
	s.mu.Lock()
	for _, n := range slots {
		at := slotKey{kind, n}
		if o := s.slots[at]; o != nil {
			o.freeze(time.Now())
			notes = append(notes, note{o, progressKey(at), o.frozen.append(nil)})
			delete(s.slots, at)
		}
	}
	s.mu.Unlock()

	for range 3 { // a note of the loop may be under way, and change the version first
		notes = s.write(ctx, notes)
		if len(notes) == 0 {
			return
		}
	}
}

// write writes notes, and returns those that were not written.
func (s *Service) write(ctx context.Context, notes []note) (left []note) {
	if s.Ledger.Halted() != nil { // a reminder that was not read would count as delivered
		return notes
	}

	for len(notes) > 0 {
		some := oneEntry(notes)
		notes = notes[len(some):]
		reads := make([]commit.Read, len(some))
		writes := make([]commit.Write, len(some))

		s.mu.Lock()
		for i, n := range some {
			reads[i] = commit.Read{Key: n.key, Version: n.slot.version}
			writes[i] = commit.Write{Key: n.key, Value: n.value}
		}
		s.mu.Unlock()

		version, err := s.Blocks.Write(ctx, reads, writes)
		s.noting.NoteFor(err, time.Minute)
		s.mu.Lock()
		for _, n := range some {
			n.slot.version = version
			if err != nil {
				n.slot.dirty = true
			}
		}
		s.mu.Unlock()

		if err == nil {
			continue
		}

		left = append(left, some...)
		for _, n := range some {
			if ctx.Err() == nil {
				s.reload(ctx, n.slot, n.key)
			}
		}
	}

	return left
}

// reload asks the ledger for the version that it has of a slot's progress, after a write that failed.
func (s *Service) reload(ctx context.Context, o *slot, key commit.StateKey) {
	version, _, err := s.Blocks.Load(ctx, key)
	if err != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	o.version = version
}

// oneEntry returns the first notes that fit into one entry of the ledger's log, at least one.
func oneEntry(notes []note) []note {
	size := 0
	for i, n := range notes {
		size += len(n.value)
		if i == slotsPerWrite || i > 0 && size > bytesPerWrite {
			return notes[:i]
		}
	}

	return notes
}

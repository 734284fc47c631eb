package reminder

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// A block may commit any time after it has set a reminder that recurs. The progress of the slot may have passed its first ticks
// by then, under holders that have never heard of it. So the block stores the reminder as unconfirmed, and a progress says
// nothing of such a reminder unless it names it. Its first tick stands for all that were due so far. Then its holder confirms it.

func isUnconfirmed(r wire.Reminder) bool { return !r.Post && len(r.Args) > 0 }

// confirmation is the entries of one grain that have ticked, and the change of its record.
type confirmation struct {
	entries []*entry
	read    commit.Read
	value   []byte
}

func (c confirmation) apply(all wire.Reminders) (_ wire.Reminders, changed bool) {
	for i, r := range all {
		if isUnconfirmed(r) && slices.ContainsFunc(c.entries, func(e *entry) bool { return e.ID == r.ID }) {
			all[i].Args, changed = nil, true
		}
	}
	return all, changed
}

// confirm begins to confirm the reminders that have ticked. Their entries learn of it as news, because the source may lag.
func (s *Service) confirm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.toConfirm) == 0 || !s.confirming.CompareAndSwap(false, true) {
		return
	}
	byLedger := map[int]map[wire.ID][]*entry{}
	for e := range s.toConfirm {
		n := s.Blocks.KeeperOf(e.grain)
		if byLedger[n] == nil {
			byLedger[n] = map[wire.ID][]*entry{}
		}
		byLedger[n][e.grain] = append(byLedger[n][e.grain], e)
	}
	s.running.Go(func() {
		defer s.confirming.Store(false)
		for _, grains := range byLedger {
			_ = s.confirmIn(grains) // the rest follows at the next flush. Notes and reads tell of a ledger that fails
		}
	})
}

// confirmIn confirms reminders of one ledger, many with each write.
func (s *Service) confirmIn(grains map[wire.ID][]*entry) error {
	for some := range slices.Chunk(slices.Collect(maps.Keys(grains)), slotsPerWrite) {
		s.source.prefetch(some)
		var batch []confirmation
		for _, id := range some {
			version, value, err := s.source.load(s.life, id)
			if err != nil {
				return err
			}
			c := confirmation{entries: grains[id], read: commit.Read{Key: remindersOf(id), Version: version}}
			all, err := wire.ReminderCodec.Decode(value)
			if all, changed := c.apply(all); changed && err == nil { // else news will end the matter
				c.value = wire.ReminderCodec.Append(nil, all)
				batch = append(batch, c)
			}
		}
		if err := s.writeConfirmed(batch); err != nil {
			return err
		}
	}
	return nil
}

// writeConfirmed halves a batch that is too large, or in which a record has changed. A grain whose record keeps changing is
// left until its next tick.
func (s *Service) writeConfirmed(batch []confirmation) error {
	var reads []commit.Read
	var writes []commit.Write
	size := 0
	for _, c := range batch {
		reads, writes = append(reads, c.read), append(writes, commit.Write{Key: c.read.Key, Value: c.value})
		size += 2*len(c.read.Key.Grain.String()) + len(c.value)
	}
	ctx, cancel := context.WithTimeout(s.life, latest)
	defer cancel()
	err := wire.ErrTooLarge
	switch {
	case len(batch) == 0:
		return nil
	case len(batch) == 1:
		err = s.rewrite(ctx, reads[0].Key.Grain, batch[0].apply)
	case size <= bytesPerWrite:
		_, err = s.Blocks.Write(ctx, reads, writes)
	}
	if err != nil && !errors.Is(err, host.ErrStale) && !errors.Is(err, wire.ErrTooLarge) {
		return err
	}
	if half := len(batch) / 2; err != nil && half > 0 {
		if err := s.writeConfirmed(batch[:half]); err != nil {
			return err
		}
		return s.writeConfirmed(batch[half:])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range batch {
		for _, e := range c.entries {
			delete(s.toConfirm, e)
		}
	}
	return nil
}

// learnConfirmed compares an entry with the stored reminders of its grain. s.mu is held.
func (s *Service) learnConfirmed(e *entry, stored wire.Reminders) {
	if e.unconfirmed && !slices.ContainsFunc(stored, func(r wire.Reminder) bool { return r.ID == e.ID && isUnconfirmed(r) }) {
		e.unconfirmed = false
		delete(s.toConfirm, e)
	}
}

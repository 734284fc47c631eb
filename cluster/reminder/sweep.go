package reminder

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// This file removes finished durable calls and single ticks from the ledger. A grain drops them with each change of its
// reminders: see wire.ReminderKeeper. For grains that make no such change, the goroutine of the try sweeps, one for each
// grain at a time. Until then the set finished keeps this silo from delivering the work again.

// turnWithin is how long a sweep waits for the grain's turn. Then it writes to the ledger itself, which makes a block that has
// read the reminders run again.
const turnWithin = 5 * time.Second

// finished has the durable calls and single ticks that need no more delivery, and that the ledger may still have. Each of
// its grains has one sweep.
type finished struct {
	mu     sync.Mutex
	grains map[wire.ID]map[uint64]uint32 // the number of the method, by ID
}

// add returns true if the caller has to sweep.
func (f *finished) add(grain wire.ID, r wire.Reminder) (first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.grains == nil {
		f.grains = map[wire.ID]map[uint64]uint32{}
	}

	first = f.grains[grain] == nil
	if first {
		f.grains[grain] = map[uint64]uint32{}
	}

	f.grains[grain][r.ID] = r.Method
	return first
}

// next forgets what is swept, and returns what is left. If that is nothing, the grain's sweep is over.
func (f *finished) next(grain wire.ID, swept map[uint64]uint32) map[uint64]uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()

	left := f.grains[grain]
	for id := range swept {
		delete(left, id)
	}

	if len(left) == 0 {
		delete(f.grains, grain)
	}

	return maps.Clone(left)
}

// all returns the grains that have finished work.
func (f *finished) all() []wire.ID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.grains))
}

// Finished says whether a reminder of a grain needs no more delivery.
func (s *Service) Finished(grain wire.ID, id uint64) bool {
	s.finished.mu.Lock()
	defer s.finished.mu.Unlock()
	_, is := s.finished.grains[grain][id]
	return is
}

// awaitSuccessor waits briefly until the replica has the last block that a saga's tick has made. That block has usually
// replaced the reminder, which leaves nothing to sweep. Other work is swept at once, because it would run again after a
// crash.
func (s *Service) awaitSuccessor(e *entry) {
	if _, local := s.source.(replica); local && e.isSaga() {
		ctx, cancel := context.WithTimeout(s.life, flushEvery)
		defer cancel()
		_ = s.Applied(ctx, s.Blocks.Decided()) // the sweep is right either way
	}
}

// sweep removes the finished work of a grain, until there is none or the service stops.
func (s *Service) sweep(grain wire.ID) {
	var swept map[uint64]uint32
	for failed := 0; ; {
		left := s.finished.next(grain, swept)
		if len(left) == 0 {
			return
		}

		err := s.clear(grain, left)
		s.sweeping.NoteFor(err, 2*time.Minute)
		if err == nil {
			swept = left
			failed = 0
			continue
		}

		s.mu.Lock()
		over := s.over
		s.mu.Unlock()

		if over { // Stop tries once more
			return
		}
		if !backoff.Sleep(s.life, backoff.Doubled(soonest, failed, latest)) {
			return
		}

		swept = nil
		failed = failed + 1
	}
}

// clear removes finished work of a grain. A grain that is in memory does that itself, so that it knows the ledger's version.
func (s *Service) clear(grain wire.ID, ids map[uint64]uint32) error {
	_, value, err := s.source.load(s.life, grain)
	if err != nil {
		return err
	}

	for id, method := range ids {
		if !has(value, id) { // the source has shown it before and never goes back, so it was removed
			continue
		}

		if s.Active(grain) {
			ctx, cancel := context.WithTimeout(s.life, turnWithin)
			err := wire.EndReminder(ctx, wire.NewRef(s.Caller, grain.Kind(), grain.Key()), wire.Reminder{Method: method, ID: id})
			cancel()

			if err == nil && s.Active(grain) { // this silo removes all finished work then; another would remove only this ID
				return nil
			}
		}

		return s.remove(s.life, grain)
	}

	return nil
}

// remove removes finished work by compare-and-swap, without the grain.
func (s *Service) remove(ctx context.Context, grain wire.ID) error {
	return s.rewrite(ctx, grain, func(all wire.Reminders) (wire.Reminders, bool) {
		left := slices.DeleteFunc(all, func(r wire.Reminder) bool { return s.Finished(grain, r.ID) })
		return left, len(left) < len(all)
	})
}

// rewrite changes the stored reminders of a grain by compare-and-swap, without the grain. It tries up to four times.
func (s *Service) rewrite(ctx context.Context, grain wire.ID, change func(wire.Reminders) (_ wire.Reminders, changed bool)) error {
	key := remindersOf(grain)
	version, value, err := s.source.load(ctx, grain)
	if err != nil {
		return err
	}

	for tries := 1; ; tries++ {
		all, err := wire.ReminderCodec.Decode(value)
		if err != nil {
			return fmt.Errorf("%s: %w", grain, err)
		}

		all, changed := change(all)
		if !changed {
			return nil
		}

		_, err = s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{s.Blocks.Replacing(key, wire.ReminderCodec.Append(nil, all))})
		if err == nil {
			return nil
		}

		if errors.Is(err, host.ErrStale) && tries < 4 {
			version, value, err = s.load(ctx, key)
		}

		if err != nil {
			return fmt.Errorf("%s: %w", grain, err)
		}
	}
}

// handOver removes the finished work of the grains for which leaves is true. Their next holder would repeat that work.
func (s *Service) handOver(ctx context.Context, leaves func(wire.ID) bool) {
	var removing sync.WaitGroup
	for _, grain := range s.finished.all() {
		if leaves(grain) {
			removing.Go(func() { s.sweeping.NoteFor(s.remove(ctx, grain), time.Minute) })
		}
	}

	removing.Wait()
}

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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file removes finished durable calls and one-shot reminders from the ledger, which is called a sweep. A grain drops them
// with each change of its reminders: see wire.ReminderKeeper. For grains that make no such change, the attempt's goroutine sweeps,
// with at most one sweep per grain at a time. Until then, the set Service.finished keeps this silo from delivering the work again.

// turnTimeout is how long a sweep waits for the grain's turn. Then it writes to the ledger itself, which makes a transaction that
// has read the reminders run again.
const turnTimeout = 5 * time.Second

// finished holds the durable calls and one-shot reminders that need no more delivery, and that the ledger may still have. For each
// grain in this set, one goroutine runs a sweep.
type finished struct {
	mu     sync.Mutex
	grains map[wire.ID]map[uint64]uint32 // the number of the method, by ID
}

// add records finished work, and reports whether the caller has to start the grain's sweep.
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

// next forgets the work that was swept, and returns the remaining work. If none remains, the grain's sweep is over.
func (f *finished) next(grain wire.ID, swept map[uint64]uint32) map[uint64]uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()

	remaining := f.grains[grain]
	for id := range swept {
		delete(remaining, id)
	}

	if len(remaining) == 0 {
		delete(f.grains, grain)
	}

	return maps.Clone(remaining)
}

// all returns the grains that have finished work.
func (f *finished) all() []wire.ID {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Keys(f.grains))
}

// Finished reports whether a reminder of a grain needs no more delivery.
func (s *Service) Finished(grain wire.ID, id uint64) bool {
	s.finished.mu.Lock()
	defer s.finished.mu.Unlock()
	_, found := s.finished.grains[grain][id]
	return found
}

// awaitSagaCommit waits briefly until the replica has the last transaction that a saga's tick has made. That transaction has
// usually replaced the reminder, which leaves nothing to sweep. Other work is swept at once, because it would run again after a
// crash.
func (s *Service) awaitSagaCommit(e *entry) {
	if _, local := s.source.(replica); local && e.isSaga() {
		ctx, cancel := context.WithTimeout(s.lifetime, flushEvery)
		defer cancel()

		// Decided returns a log position that includes all commits of this silo's transaction coordinator.
		_ = s.Applied(ctx, s.Blocks.Decided()) // the sweep is correct either way
	}
}

// sweep removes the finished work of a grain, until there is none or the service stops.
func (s *Service) sweep(grain wire.ID) {
	var swept map[uint64]uint32
	for failures := 0; ; {
		remaining := s.finished.next(grain, swept)
		if len(remaining) == 0 {
			return
		}

		err := s.sweepOnce(grain, remaining)
		s.sweepFailures.NoteFor(err, 2*time.Minute)
		if err == nil {
			swept = remaining
			failures = 0
			continue
		}

		s.mu.Lock()
		stopping := s.stopping
		s.mu.Unlock()

		if stopping { // Stop tries once more
			return
		}
		if !backoff.Sleep(s.lifetime, backoff.Doubled(minBackoff, failures, maxBackoff)) {
			return
		}

		swept = nil
		failures = failures + 1
	}
}

// sweepOnce removes finished work of a grain. A grain that is in memory does that itself, so that it knows the version that its
// record has in the ledger.
func (s *Service) sweepOnce(grain wire.ID, ids map[uint64]uint32) error {
	_, value, err := s.source.load(s.lifetime, grain)
	if err != nil {
		return err
	}

	for id, method := range ids {
		if !hasReminder(value, id) { // the source returned it earlier and never returns an older state, so it was removed
			continue
		}

		if s.Active(grain) {
			ctx, cancel := context.WithTimeout(s.lifetime, turnTimeout)
			err := wire.EndReminder(ctx, wire.NewRef(s.Caller, grain.Kind(), grain.Key()), wire.Reminder{Method: method, ID: id})
			cancel()

			if err == nil && s.Active(grain) { // a grain on this silo has then removed all finished work; on another silo it would remove only this ID
				return nil
			}
		}

		return s.remove(s.lifetime, grain)
	}

	return nil
}

// remove removes finished work by compare-and-swap, without calling the grain.
func (s *Service) remove(ctx context.Context, grain wire.ID) error {
	return s.rewrite(ctx, grain, func(all wire.Reminders) (wire.Reminders, bool) {
		remaining := slices.DeleteFunc(all, func(r wire.Reminder) bool { return s.Finished(grain, r.ID) })
		return remaining, len(remaining) < len(all)
	})
}

// rewrite changes the stored reminders of a grain by compare-and-swap, without calling the grain. It makes up to four attempts.
func (s *Service) rewrite(ctx context.Context, grain wire.ID, change func(wire.Reminders) (_ wire.Reminders, changed bool)) error {
	key := remindersOf(grain)
	version, value, err := s.source.load(ctx, grain)
	if err != nil {
		return err
	}

	for attempt := 1; ; attempt++ {
		all, err := wire.ReminderCodec.Decode(value)
		if err != nil {
			return fmt.Errorf("%s: %w", grain, err)
		}

		all, changed := change(all)
		if !changed {
			return nil
		}

		// Replacing returns a write that deletes the record if it is empty, provided that all silos support that.
		_, err = s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{s.Blocks.Replacing(key, wire.ReminderCodec.Append(nil, all))})
		if err == nil {
			return nil
		}

		if errors.Is(err, txnhost.ErrStale) && attempt < 4 {
			version, value, err = s.load(ctx, key)
		}

		if err != nil {
			return fmt.Errorf("%s: %w", grain, err)
		}
	}
}

// sweepLeaving removes the finished work of the grains for which isLeaving is true. The next silo to serve them would repeat that
// work.
func (s *Service) sweepLeaving(ctx context.Context, isLeaving func(wire.ID) bool) {
	var removing sync.WaitGroup
	for _, grain := range s.finished.all() {
		if isLeaving(grain) {
			removing.Go(func() { s.sweepFailures.NoteFor(s.remove(ctx, grain), time.Minute) })
		}
	}

	removing.Wait()
}

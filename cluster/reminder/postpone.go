package reminder

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A durable call is blocked while it waits for a retry, or for a busy grain. Such calls must neither fill the memory, nor keep
// other calls out of it. So each index of calls (indexes.go) has capacity in memory for maxFetched blocked calls. Twice a second,
// the service's loop postpones the excess: it stores a time with each call, which then stays in the ledger like a one-shot
// reminder. It uses the call's Schedule for that, which is otherwise empty: At is the time, and Tries is the negated number of
// failed attempts. Earlier releases preserve both fields, and ignore them.

const (
	// postponeStep is the shortest delay. Times are multiples of it, so that the calls of a grain share their rows in the index.
	postponeStep = 5 * time.Second
	// maxPostponeWrites is how many records are written at a time.
	maxPostponeWrites = 256
)

// markBlocked records that a call is blocked. s.mu is held.
func (e *entry) markBlocked() {
	if c := e.cursor; c != nil && e.Post { // Post marks a durable call
		c.blocked[e] = struct{}{}
		c.blockedLoad += e.weight()
	}
}

// delayExcessCalls chooses the blocked calls that exceed the capacity of their index, and delays them in memory. It returns their
// new schedules, by grain and ID.
func (s *Service) delayExcessCalls(now time.Time) map[wire.ID]map[uint64]wire.Schedule {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := map[wire.ID]map[uint64]wire.Schedule{}
	for _, c := range s.horizon.cursors {
		calls := s.excessCallsOf(c)
		unparkAll(calls)

		for _, e := range calls {
			if all[e.grain] == nil {
				all[e.grain] = map[uint64]wire.Schedule{}
			}
			all[e.grain][e.ID] = s.delay(e, now)
		}
	}

	return all
}

// excessCallsOf chooses the youngest calls, so that the old ones keep their positions in their grainQueue. s.mu is held.
func (s *Service) excessCallsOf(c *cursor) (calls []*entry) {
	excess := c.blockedLoad - maxFetched
	if excess <= 0 {
		return nil
	}

	chosen := map[wire.ID]bool{}
	for _, youngest := range slices.SortedFunc(maps.Keys(c.blocked), func(a, b *entry) int { return b.Set.Compare(a.Set) }) {
		if excess <= 0 || chosen[youngest.grain] {
			continue
		}

		chosen[youngest.grain] = true
		for _, e := range s.byOwner[youngest.grain] { // one write covers all calls of the grain
			if _, blocked := c.blocked[e]; blocked {
				calls = append(calls, e)
				excess = excess - e.weight()
			}
		}
	}

	return calls
}

// delay makes a call wait again for as long as it has waited so far. A call that was delayed before, and is still in memory
// because the write has failed, keeps its time. s.mu is held.
func (s *Service) delay(e *entry, now time.Time) wire.Schedule {
	if !e.Schedule.At.After(now) {
		at := later(e.next, now.Add(min(max(now.Sub(e.Set), postponeStep), maxRetryDelay)))
		e.Schedule = wire.Schedule{At: at.Add(postponeStep - 1).Truncate(postponeStep), Tries: -int(e.failedAttempts)}
		e.unqueue()
	}

	if e.heapIndex < 0 { // it is in no queue
		s.enqueue(e, e.Schedule.At)
	}

	return e.Schedule
}

// postpone writes the schedules of the excess calls to the ledger, in the background. When the change notifications for those
// writes arrive, the calls leave memory.
func (s *Service) postpone() {
	if s.postponing.Load() {
		return
	}

	excess := s.delayExcessCalls(time.Now())
	if len(excess) == 0 {
		return
	}

	s.postponing.Store(true)
	s.running.Go(func() {
		defer s.postponing.Store(false)

		ctx, cancel := context.WithTimeout(s.lifetime, postponeStep) // the remaining calls are chosen again next time
		defer cancel()

		var writing errgroup.Group
		writing.SetLimit(maxPostponeWrites)

		for grain, schedules := range excess {
			if ctx.Err() == nil {
				writing.Go(func() error { return s.reschedule(ctx, grain, schedules) })
			}
		}

		_ = writing.Wait()
	})
}

func (s *Service) reschedule(ctx context.Context, grain wire.ID, schedules map[uint64]wire.Schedule) error {
	return s.rewrite(ctx, grain, func(all wire.Reminders) (_ wire.Reminders, changed bool) {
		for i := range all {
			if schedule := schedules[all[i].ID]; schedule.At.After(all[i].Schedule.At) && all[i].Post {
				all[i].Schedule = schedule
				changed = true
			}
		}

		return all, changed
	})
}

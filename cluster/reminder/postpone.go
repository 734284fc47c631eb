package reminder

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// A durable call is stuck while it waits for another try, or for a busy grain. Such calls must neither fill the memory, nor keep
// others out of it. So each list has room for mostFetched stuck calls. Twice a second the service's loop postpones the surplus:
// it stores a time with each call, which then stays in the ledger like a single tick. For that it uses the call's Schedule, which
// is otherwise empty: At is the time, and Tries is minus the number of failed tries. Earlier releases keep both, and heed neither.

const (
	// postponeStep is the shortest delay. Times are multiples of it, so that the calls of a grain share their marks.
	postponeStep = 5 * time.Second
	// postponeAtOnce is how many records are written at a time.
	postponeAtOnce = 256
)

// stick notes that a call is stuck. s.mu is held.
func (e *entry) stick() {
	if c := e.list; c != nil && e.Post {
		c.stuck[e] = struct{}{}
		c.stuckLoad += e.weight()
	}
}

// surplus chooses the stuck calls for which there is no room, and delays them in memory. It returns their new schedules, by
// grain and ID.
func (s *Service) surplus(now time.Time) map[wire.ID]map[uint64]wire.Schedule {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := map[wire.ID]map[uint64]wire.Schedule{}
	for _, c := range s.horizon.cursors {
		calls := s.surplusOf(c)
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

// surplusOf chooses the youngest calls, so that the old ones keep their positions in their grainQueue. s.mu is held.
func (s *Service) surplusOf(c *cursor) (calls []*entry) {
	over := c.stuckLoad - mostFetched
	if over <= 0 {
		return nil
	}

	chosen := map[wire.ID]bool{}
	for _, one := range slices.SortedFunc(maps.Keys(c.stuck), func(a, b *entry) int { return b.Set.Compare(a.Set) }) {
		if over <= 0 || chosen[one.grain] {
			continue
		}

		chosen[one.grain] = true
		for _, e := range s.held[one.grain] { // one write serves all
			if _, stuck := c.stuck[e]; stuck {
				calls = append(calls, e)
				over = over - e.weight()
			}
		}
	}

	return calls
}

// delay has a call wait again for as long as it has waited so far. A call that was delayed before, and is still in memory
// because the write has failed, keeps its time. s.mu is held.
func (s *Service) delay(e *entry, now time.Time) wire.Schedule {
	if !e.Schedule.At.After(now) {
		at := later(e.next, now.Add(min(max(now.Sub(e.Set), postponeStep), longestPause)))
		e.Schedule = wire.Schedule{At: at.Add(postponeStep - 1).Truncate(postponeStep), Tries: -int(e.try)}
		e.unqueue()
	}

	if e.heapIndex < 0 { // it is in no queue
		s.plan(e, e.Schedule.At)
	}

	return e.Schedule
}

// postpone writes the surplus to the ledger, in the background. When those writes come back as news, the calls leave memory.
func (s *Service) postpone() {
	if s.postponing.Load() {
		return
	}

	surplus := s.surplus(time.Now())
	if len(surplus) == 0 {
		return
	}

	s.postponing.Store(true)
	s.running.Go(func() {
		defer s.postponing.Store(false)

		ctx, cancel := context.WithTimeout(s.life, postponeStep) // what is left is in the next surplus
		defer cancel()

		var writing errgroup.Group
		writing.SetLimit(postponeAtOnce)

		for grain, schedules := range surplus {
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
			if when := schedules[all[i].ID]; when.At.After(all[i].Schedule.At) && all[i].Post {
				all[i].Schedule = when
				changed = true
			}
		}

		return all, changed
	})
}

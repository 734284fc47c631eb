package reminder

import (
	"container/heap"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file starts the calls that are due, and limits how many are in flight. There are two budgets for the whole silo, one for
// calls in general and one for slow calls. One method may use at most as much of a budget as is still free, which is half if it
// is the only method. So a method that hangs does not block the others. Durable calls are also limited per receiver.
//
// An entry is a reminder or a durable call in memory. Its field Post is set for a durable call. Service.Holds reports whether this
// silo serves a grain.

const (
	// maxCalls is the budget of calls in flight.
	maxCalls = 8192
	// After slowAfter, a call that runs on this silo counts against maxSlowCalls, and no longer against maxCalls. A call to
	// another silo keeps counting against maxCalls, because it also uses capacity of the connection.
	slowAfter, maxSlowCalls = 5 * time.Second, 64 << 10
	// maxPerGrain is how many calls of one method may be in flight to one grain. More would only fill the grain's queue, and wait
	// there. A reentrant method serves more at a time.
	maxPerGrain, maxPerReentrant = 64, 512
	// maxPerBusyGrain replaces maxPerGrain while calls time out waiting for the grain's turn: one call runs, and one waits. It
	// applies until no call has timed out for busyDuration.
	maxPerBusyGrain, busyDuration = 2, time.Minute
)

// grainQueue counts the durable calls of one method that are in flight to one grain, and holds the parked calls, which wait for
// those in flight to end.
type grainQueue struct {
	calls  int
	parked []*entry    // calls that are due, and wait until fewer are in flight
	busy   *time.Timer // set while the limit is maxPerBusyGrain
}

// startDueAttempts starts an attempt for each entry that is due and within the limits. It returns the time until the next entry
// is due. The service's loop calls it.
func (s *Service) startDueAttempts(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	idle := time.Hour
	for key, q := range s.queues {
		for len(q.entries) > 0 && q.calls < maxCalls-s.calls && !s.stopping {
			e := q.entries[0]
			if wait := e.next.Sub(now); wait > 0 {
				idle = min(idle, wait)
				break
			}

			heap.Pop(q)
			e.releaseCapacity()

			// An overlapping queue (see queueKey) is for reminders that have replaced one whose tick still runs. That tick has
			// now ended.
			if key.overlapping && !s.overlapsTick(e) {
				s.requeue(e)
				continue
			}

			// If too many calls are in flight to the receiver, enter parks this one.
			if e.Post && !q.enter(e, s.limitPerGrain(e)) {
				e.markBlocked()
				continue
			}

			tick := wire.Tick{Due: e.due, Missed: e.missed, Try: e.failedAttempts}
			if e.failedAttempts == 0 && e.outageStart.IsZero() { // a first attempt represents all ticks that are due by now; a retry repeats the same ticks
				tick.Due, tick.Missed = lastDueTick(e.tickSchedule, e.due, now)
				tick.Missed += e.missed
			}

			s.setBusy(e, true)
			s.calls++
			q.calls++
			s.calling.Go(func() { s.call(e, tick) })
		}
	}

	return idle
}

// limitPerGrain returns how many calls like that of e may be in flight to its grain. A stateless worker grain has up to Workers
// activations on each silo, and each of them can serve one more.
func (s *Service) limitPerGrain(e *entry) int {
	if s.method(e).Info().Reentrant {
		return maxPerReentrant
	}

	workers := s.Kinds[e.receiver().Kind()].Grain().Workers
	if gq := e.queue.grainQueues[e.receiver()]; gq != nil && gq.busy != nil {
		return maxPerBusyGrain + workers
	}

	return maxPerGrain + workers
}

// throttleGrain lowers the limit of a busy grain to maxPerBusyGrain, for busyDuration. Further calls are then parked, and do not count against
// maxCalls. s.mu is held, and the grainQueue exists, because it still counts a call.
func (s *Service) throttleGrain(q *queue, grain wire.ID) {
	gq := q.grainQueues[grain]
	if gq.busy != nil {
		gq.busy.Reset(busyDuration)
		return
	}

	gq.busy = time.AfterFunc(busyDuration, func() {
		s.mu.Lock()
		defer s.mu.Unlock()

		for gq.busy = nil; len(gq.parked) > 0; {
			q.refill(grain)
		}

		q.deleteIfIdle(grain)
		s.changes.wake()
	})
}

// enter counts a durable call against its receiver's limit, or parks it. It reports whether the call may start.
func (q *queue) enter(e *entry, limit int) bool {
	gq := q.grainQueues[e.receiver()]
	if gq == nil {
		gq = &grainQueue{}
		q.grainQueues[e.receiver()] = gq
	}

	e.parked = gq.calls >= limit
	if e.parked {
		gq.parked = append(gq.parked, e)
		return false
	}

	gq.calls++
	return true
}

// unpark takes a call out of the parked calls of its grain.
func (q *queue) unpark(e *entry) {
	gq := q.grainQueues[e.receiver()]
	e.parked = false
	if gq.parked[0] == e {
		gq.parked[0], gq.parked = nil, gq.parked[1:]
	} else {
		gq.parked = slices.DeleteFunc(gq.parked, func(o *entry) bool { return o == e })
	}

	q.deleteIfIdle(e.receiver())
}

// unparkAll is unpark for each of the calls that is parked. It scans each grainQueue only once.
func unparkAll(calls []*entry) {
	grainQueues := map[*grainQueue]*entry{}
	for _, e := range calls {
		if e.parked {
			e.parked, grainQueues[e.queue.grainQueues[e.receiver()]] = false, e
		}
	}

	for gq, e := range grainQueues {
		gq.parked = slices.DeleteFunc(gq.parked, func(o *entry) bool { return !o.parked })
		e.queue.deleteIfIdle(e.receiver())
	}
}

// leave stops counting a call that enter has admitted.
func (q *queue) leave(e *entry) {
	q.grainQueues[e.receiver()].calls--
	q.refill(e.receiver())
	q.deleteIfIdle(e.receiver())
}

// refill moves the first parked call of a grain back into the queue, to replace a call to that grain that has ended or was
// withdrawn.
func (q *queue) refill(grain wire.ID) {
	if gq := q.grainQueues[grain]; gq != nil && len(gq.parked) > 0 {
		next := gq.parked[0]
		q.unpark(next)
		heap.Push(q, next)
	}
}

func (q *queue) deleteIfIdle(grain wire.ID) {
	if gq := q.grainQueues[grain]; gq != nil && gq.calls == 0 && len(gq.parked) == 0 && gq.busy == nil {
		delete(q.grainQueues, grain)
	}
}

// trackCall moves a call, which startDueAttempts has counted, to the budget of slow calls after slowAfter. leave stops counting
// the call.
func (s *Service) trackCall(e *entry) (leave func()) {
	q := e.queue
	slow := false
	hasEnded := false
	timer := time.AfterFunc(slowAfter, func() {
		_, isLocal := s.Holds(e.receiver())
		isLocal = isLocal || s.Kinds[e.receiver().Kind()].Grain().Workers > 0
		s.mu.Lock()
		defer s.mu.Unlock()

		slow = isLocal && !hasEnded && q.slow < maxSlowCalls-s.slow
		if slow {
			s.calls, q.calls, s.slow, q.slow = s.calls-1, q.calls-1, s.slow+1, q.slow+1
			s.changes.wake()
		}
	})

	return func() {
		timer.Stop()
		s.mu.Lock()
		defer s.mu.Unlock()

		hasEnded = true
		if slow {
			s.slow, q.slow = s.slow-1, q.slow-1
		} else {
			s.calls, q.calls = s.calls-1, q.calls-1
		}

		s.changes.wake()
	}
}

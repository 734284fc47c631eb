package reminder

import (
	"container/heap"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file starts the calls that are due, and bounds how many are under way. There are two budgets for the whole silo, one
// for calls in general and one for slow calls. Of each, one method may use at most as much as is still free: half, if it is
// alone. So a method that hangs does not stop the others. Durable calls are also bounded for each grain that they call.

const (
	// atOnce is how many calls are under way.
	atOnce = 8192
	// After slowAfter, a call that runs on this silo counts against slowAtOnce, and no longer against atOnce. A call to
	// another silo keeps counting against atOnce, because it also takes room in the connection.
	slowAfter, slowAtOnce = 5 * time.Second, 64 << 10
	// perGrain is how many calls of one method are under way to one grain. More would only fill the grain's queue, and wait
	// there. A reentrant method serves more at a time.
	perGrain, perReentrant = 64, 512
	// perBusy replaces perGrain while calls time out waiting for the grain's turn: one runs, and one waits. It holds until
	// no call has timed out for busyFor.
	perBusy, busyFor = 2, time.Minute
)

// grainQueue counts the durable calls of one method that are under way to one grain, and has those that wait for them.
type grainQueue struct {
	calls  int
	parked []*entry    // are due, and wait until there are fewer
	busy   *time.Timer // set while the limit is perBusy
}

// begin starts a try for each entry that is due and within the limits. It returns the time until the next entry is due. The
// service's loop calls it.
func (s *Service) begin(now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	idle := time.Hour
	for of, q := range s.queues {
		for len(q.entries) > 0 && q.calls < atOnce-s.calls && !s.over {
			e := q.entries[0]
			if wait := e.next.Sub(now); wait > 0 {
				idle = min(idle, wait)
				break
			}

			heap.Pop(q)
			e.unfetch()

			// This queue is for reminders that have replaced one whose tick still runs. That tick has ended.
			if of.overlapping && !s.overlapsTick(e) {
				s.requeue(e)
				continue
			}

			// If too many calls are under way to the receiver, enter parks this one.
			if e.Post && !q.enter(e, s.limitPerGrain(e)) {
				e.stick()
				continue
			}

			tick := wire.Tick{Due: e.due, Missed: e.missed, Try: e.try}
			if e.try == 0 && e.outage.IsZero() { // a first try stands for all ticks that are due by now; a later try repeats those
				tick.Due, tick.Missed = last(e.plan, e.due, now)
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

// limitPerGrain returns how many calls like that of e may be under way to its grain. A stateless worker has up to Workers
// activations on each silo, and each of them can serve one more.
func (s *Service) limitPerGrain(e *entry) int {
	if s.method(e).Info().Reentrant {
		return perReentrant
	}

	workers := s.Kinds[e.to().Kind()].Grain().Workers
	if l := e.queue.grainQueues[e.to()]; l != nil && l.busy != nil {
		return perBusy + workers
	}

	return perGrain + workers
}

// narrow lowers the limit of a busy grain to perBusy, for busyFor. Further calls are then parked, and do not count against
// atOnce. s.mu is held, and the grainQueue exists, because it still counts a call.
func (s *Service) narrow(q *queue, grain wire.ID) {
	l := q.grainQueues[grain]
	if l.busy != nil {
		l.busy.Reset(busyFor)
		return
	}

	l.busy = time.AfterFunc(busyFor, func() {
		s.mu.Lock()
		defer s.mu.Unlock()

		for l.busy = nil; len(l.parked) > 0; {
			q.refill(grain)
		}

		q.tidy(grain)
		s.news.wake()
	})
}

// enter counts a durable call at its grain, or parks it.
func (q *queue) enter(e *entry, width int) bool {
	l := q.grainQueues[e.to()]
	if l == nil {
		l = &grainQueue{}
		q.grainQueues[e.to()] = l
	}

	e.parked = l.calls >= width
	if e.parked {
		l.parked = append(l.parked, e)
		return false
	}

	l.calls++
	return true
}

// unpark takes a call out of the parked calls of its grain.
func (q *queue) unpark(e *entry) {
	l := q.grainQueues[e.to()]
	e.parked = false
	if l.parked[0] == e {
		l.parked[0], l.parked = nil, l.parked[1:]
	} else {
		l.parked = slices.DeleteFunc(l.parked, func(o *entry) bool { return o == e })
	}

	q.tidy(e.to())
}

// unparkAll is unpark for those of some calls that are parked. It goes through each grainQueue once.
func unparkAll(calls []*entry) {
	grainQueues := map[*grainQueue]*entry{}
	for _, e := range calls {
		if e.parked {
			e.parked, grainQueues[e.queue.grainQueues[e.to()]] = false, e
		}
	}

	for l, e := range grainQueues {
		l.parked = slices.DeleteFunc(l.parked, func(o *entry) bool { return !o.parked })
		e.queue.tidy(e.to())
	}
}

// leave ends what enter began.
func (q *queue) leave(e *entry) {
	q.grainQueues[e.to()].calls--
	q.refill(e.to())
	q.tidy(e.to())
}

// refill puts the first parked call of a grain back into the queue, for one that has ended or was withdrawn there.
func (q *queue) refill(grain wire.ID) {
	if l := q.grainQueues[grain]; l != nil && len(l.parked) > 0 {
		next := l.parked[0]
		q.unpark(next)
		heap.Push(q, next)
	}
}

func (q *queue) tidy(grain wire.ID) {
	if l := q.grainQueues[grain]; l != nil && l.calls == 0 && len(l.parked) == 0 && l.busy == nil {
		delete(q.grainQueues, grain)
	}
}

// trackCall moves a call, which begin has counted, to the budget of slow calls after slowAfter. leave stops counting the
// call.
func (s *Service) trackCall(e *entry) (leave func()) {
	q := e.queue
	slow := false
	left := false
	timer := time.AfterFunc(slowAfter, func() {
		_, here := s.Holds(e.to())
		here = here || s.Kinds[e.to().Kind()].Grain().Workers > 0
		s.mu.Lock()
		defer s.mu.Unlock()

		slow = here && !left && q.slow < slowAtOnce-s.slow
		if slow {
			s.calls, q.calls, s.slow, q.slow = s.calls-1, q.calls-1, s.slow+1, q.slow+1
			s.news.wake()
		}
	})

	return func() {
		timer.Stop()
		s.mu.Lock()
		defer s.mu.Unlock()

		left = true
		if slow {
			s.slow, q.slow = s.slow-1, q.slow-1
		} else {
			s.calls, q.calls = s.calls-1, q.calls-1
		}

		s.news.wake()
	}
}

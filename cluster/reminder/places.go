package reminder

import (
	"container/heap"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Here is how many methods run at a time. Of each sort of place, one method has at most as many as are free then: half of
// them, if it is alone. So a method that hangs does not stop the others.
const (
	// atOnce is how many calls are under way.
	atOnce = 8192
	// A call that runs on this silo gives its place up after slowAfter, for one of slowAtOnce. One on another silo keeps it,
	// because it also has a place in the connection.
	slowAfter, slowAtOnce = 5 * time.Second, 64 << 10
	// perGrain is how many calls of one method are under way to one grain. More would only fill the grain's queue, and wait
	// there. A reentrant method serves more at a time.
	perGrain, perReentrant = 64, 512
	// perBusy is that number while calls wait in vain for the grain's turn: one runs, and one waits. It holds until none has
	// done so for busyFor.
	perBusy, busyFor = 2, time.Minute
)

// lane is the calls of one method at one grain.
type lane struct {
	calls  int
	parked []*entry    // are due, and wait until there are fewer
	busy   *time.Timer // nil unless the lane is narrow
}

// begin calls what is due, and returns how long nothing else is.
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
			if of.heir && !s.isHeir(e) {
				s.requeue(e)
				continue
			}
			if e.Post && !q.enter(e, s.widthOf(e)) {
				e.stick()
				continue
			}
			tick := wire.Tick{Due: e.due, Missed: e.missed, Try: e.try}
			if e.try == 0 { // another try is for the same ticks
				tick.Due, tick.Missed = last(e.plan, e.due, now)
				tick.Missed += e.missed
			}
			s.mark(e, true)
			s.calls++
			q.calls++
			s.calling.Go(func() { s.call(e, tick) })
		}
	}
	return idle
}

// widthOf returns how many calls like that of e may be under way to its grain.
func (s *Service) widthOf(e *entry) int {
	if s.method(e).Info().Reentrant {
		return perReentrant
	}
	workers := s.Kinds[e.to().Kind()].Grain().Workers
	if l := e.queue.lanes[e.to()]; l != nil && l.busy != nil {
		return perBusy + workers
	}
	return perGrain + workers
}

// narrow has the calls of a busy grain wait in their lane, where they hold no place. s.mu is held, and a call is in the lane.
func (s *Service) narrow(q *queue, grain wire.ID) {
	l := q.lanes[grain]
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
	l := q.lanes[e.to()]
	if l == nil {
		l = &lane{}
		q.lanes[e.to()] = l
	}
	if e.parked = l.calls >= width; e.parked {
		l.parked = append(l.parked, e)
		return false
	}
	l.calls++
	return true
}

// unpark takes a call out of its lane's wait.
func (q *queue) unpark(e *entry) {
	l := q.lanes[e.to()]
	if e.parked = false; l.parked[0] == e {
		l.parked[0], l.parked = nil, l.parked[1:]
	} else {
		l.parked = slices.DeleteFunc(l.parked, func(o *entry) bool { return o == e })
	}
	q.tidy(e.to())
}

// unparkAll is unpark for those of some calls that are parked. It goes through each lane once.
func unparkAll(calls []*entry) {
	lanes := map[*lane]*entry{}
	for _, e := range calls {
		if e.parked {
			e.parked, lanes[e.queue.lanes[e.to()]] = false, e
		}
	}
	for l, e := range lanes {
		l.parked = slices.DeleteFunc(l.parked, func(o *entry) bool { return !o.parked })
		e.queue.tidy(e.to())
	}
}

// leave ends what enter began.
func (q *queue) leave(e *entry) {
	q.lanes[e.to()].calls--
	q.refill(e.to())
	q.tidy(e.to())
}

// refill puts the first parked call of a grain back into the queue, for one that has ended or was withdrawn there.
func (q *queue) refill(grain wire.ID) {
	if l := q.lanes[grain]; l != nil && len(l.parked) > 0 {
		next := l.parked[0]
		q.unpark(next)
		heap.Push(q, next)
	}
}

func (q *queue) tidy(grain wire.ID) {
	if l := q.lanes[grain]; l != nil && l.calls == 0 && len(l.parked) == 0 && l.busy == nil {
		delete(q.lanes, grain)
	}
}

// occupy looks after the place that begin has given a call, until leave is called.
func (s *Service) occupy(e *entry) (leave func()) {
	q, slow, left := e.queue, false, false
	timer := time.AfterFunc(slowAfter, func() {
		_, here := s.Holds(e.to())
		here = here || s.Kinds[e.to().Kind()].Grain().Workers > 0
		s.mu.Lock()
		defer s.mu.Unlock()
		if slow = here && !left && q.slow < slowAtOnce-s.slow; slow {
			s.calls, q.calls, s.slow, q.slow = s.calls-1, q.calls-1, s.slow+1, q.slow+1
			s.news.wake()
		}
	})
	return func() {
		timer.Stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		if left = true; slow {
			s.slow, q.slow = s.slow-1, q.slow-1
		} else {
			s.calls, q.calls = s.calls-1, q.calls-1
		}
		s.news.wake()
	}
}

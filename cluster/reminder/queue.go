package reminder

import "github.com/martinelli-go/martinelli/grains/wire"

// An entry is a reminder or a durable call in memory. Its field Post is set for a durable call.

// queueKey identifies a queue: the kind that is called, the number of the method, and whether it has durable calls or ticks.
type queueKey struct {
	kind   string
	number uint32
	isCall bool
	// overlapping marks a second queue, for reminders that have replaced one whose tick still runs. The running tick may wait for
	// the new reminder's tick, as a saga's call waits for its Cancel. So this queue has its own limit of calls in flight.
	overlapping bool
}

// grainMethod is a method of one grain.
type grainMethod struct {
	grain  wire.ID
	number uint32
}

// overlapsTick reports whether a tick of an earlier reminder is running for the grain and method of a waiting entry. s.mu is
// held.
func (s *Service) overlapsTick(e *entry) bool {
	return !e.Post && s.ticks[grainMethod{e.grain, e.Method}] > 0
}

// setBusy records that the call of an entry begins or has ended. s.mu is held.
func (s *Service) setBusy(e *entry, busy bool) {
	e.busy = busy
	switch key := (grainMethod{e.grain, e.Method}); {
	case e.Post:
	case busy:
		s.ticks[key]++
	case s.ticks[key] > 1:
		s.ticks[key]--
	default:
		delete(s.ticks, key)
	}
}

// requeue moves an entry that no longer overlaps a running tick to the method's ordinary queue. Its own tick may be long, and
// must not count against the overlapping queue's limit of calls in flight. s.mu is held, and the entry is in no heap.
func (s *Service) requeue(e *entry) {
	f, isFailing := e.queue.failing[e]
	e.clearFailure()
	e.queue = s.queueOf(e)
	if isFailing {
		e.queue.failing[e] = f
	}

	s.enqueue(e, e.next)
	s.changes.wake()
}

// queue is a heap of the entries that call one method, ordered by the time of their next attempt.
type queue struct {
	name        string // of the method
	entries     []*entry
	calls, slow int // the ordinary and the slow calls in flight: see maxCalls and maxSlowCalls
	grainQueues map[wire.ID]*grainQueue
	failing     map[*entry]failure
	failures    uint64
}

func (q *queue) Len() int           { return len(q.entries) }
func (q *queue) Less(i, j int) bool { return q.entries[i].next.Before(q.entries[j].next) }
func (q *queue) Swap(i, j int) {
	q.entries[i], q.entries[j] = q.entries[j], q.entries[i]
	q.entries[i].heapIndex = i
	q.entries[j].heapIndex = j
}

// Push implements heap.Interface.
func (q *queue) Push(x any) {
	e := x.(*entry)
	e.heapIndex = len(q.entries)
	q.entries = append(q.entries, e)
}

// Pop implements heap.Interface.
func (q *queue) Pop() any {
	end := len(q.entries) - 1
	e := q.entries[end]
	q.entries[end], q.entries = nil, q.entries[:end]
	e.heapIndex = -1
	return e
}
